"""What `status` says about members that run with --no-replicas."""

FLAG = "--no-replicas"


def member(node, name):
    return next((each for each in node.status()["members"] if each["name"] == name), {})


def wait_role(nodes, name, role):
    for node in nodes:
        node.wait_until(f"{name} shows {role}", lambda node=node: member(node, name).get("replicas") == role, poll=0.2)


def wait_warning(node, text):
    node.wait_until(f"it warns: {text}", lambda: text in "\n".join(node.status()["node"]["warnings"]), poll=0.2)
