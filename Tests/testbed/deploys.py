"""Every template deploys unchanged to the testbed, and answers there.

Each project is in a container that has a node's URL and token, and shares no files with the nodes.

usage: deploys.py TESTBED-SCRIPT
"""

import os
import re
import sys
from pathlib import Path

from check import DOCKER, IMAGE, NODES, PATIENCE, PROJECT, Failure, Testbed, run, say, wait_until

HERE = Path(__file__).resolve().parent
REVENUE = '{"language": "shell", "code": "python3 /skills/sales-report/revenue.py sales.csv region"}'
# The testbed's own model ends each answer with a stamp.
STAMPED = r" [0-9a-f]{8}$"
# What a user does after the deploy, and what that prints.
TEMPLATES = {
    "plain": ("meshnode run plain hello", STAMPED),
    "typescript": ("meshnode run typescript hello", STAMPED),
    "support": ("""meshnode run support 'call order_status {"order": 1042}'""", "red helmet"),
    "chat": ("meshnode run notes 'my first note' --session ann", "my first note"),
    "batch": ("meshnode run classify --each tickets.csv --output out.csv; grep -c billing out.csv", r"(?m)^6$"),
    "documents": ("meshnode rag sync docs handbook; meshnode run handbook 'Can I return it?'", "within 30 days"),
    "analyst": (
        f"meshnode files put data --agent analyst --session q1; "
        f"meshnode run analyst 'call run_code {REVENUE}' --session q1",
        r"North \| 14,500.00",
    ),
    "coder": (
        "meshnode files put sample/repository --agent coder --base default; "
        """meshnode run coder 'call run_code {"language": "shell", "code": "git grep --no-index total"}'""",
        "cart.py:def total",
    ),
    "actors": ("""meshnode call /stock/tea --method restock --data '{"count": 5}'""", r"(?m)^5$"),
    "desk": (
        """meshnode call /conversations/ann --method post --data '{"text": "Hello?"}'; """
        "meshnode call /conversations/ann --method page",
        r"Hello\?",
    ),
}


def succeeds(testbed, n, script):
    return testbed.node(n, "bash", "-c", script, allow=(0, 1)).returncode == 0


def deploy(name, token):
    use, expected = TEMPLATES[name]
    option = {"plain": "", "typescript": "--typescript"}.get(name, f"--template {name}")
    script = f"cd /tmp; meshnode new project {name} {option} >&2; cd {name}; meshnode deploy >&2; {use}"
    access = ["--env", "MESHNODE_NODE=http://node2:7950", "--env", f"MESHNODE_ADMIN_TOKEN={token}"]
    container = ["--rm", "--name", f"{PROJECT}-user", "--network", f"{PROJECT}_mesh", "--entrypoint", "sh"]
    done = run(DOCKER, "run", *container, *access, IMAGE, "-euc", script, timeout=900)
    if not re.search(expected, done.stdout):
        raise Failure(f"{name} has not answered with {expected}:\n{done.stdout}{done.stderr}")
    say(f"the template {name} is deployed, and answers")


def main():
    shipped = {each.name for each in (HERE.parents[1] / "cluster/templates").iterdir() if each.is_dir()}
    if missing := shipped - {"common", *TEMPLATES}:
        sys.exit(f"deploys: add {', '.join(missing)} to TEMPLATES")
    testbed, models = Testbed(sys.argv[1]), []
    try:
        testbed.wait_agreement()
        for n in NODES:
            beside = ["--detach", "--network", f"container:{testbed.ids[n]}", "--entrypoint", "python3"]
            models.append(run(DOCKER, "run", *beside, IMAGE, "-c", (HERE / "ollama.py").read_text()).stdout.strip())
        for n in NODES:
            wait_until("the model listens", lambda n=n: succeeds(testbed, n, ": </dev/tcp/127.0.0.1/11434"), PATIENCE)
        token = testbed.node(2, "cat", "/data/admin.token").stdout.strip()
        for name in TEMPLATES:
            if name == "typescript" and not os.environ.get("MESHNODE_NODE_IMAGE"):
                say("SKIPPED: the template typescript, since MESHNODE_NODE_IMAGE is not set")
            else:
                deploy(name, token)
    except Failure as failure:
        sys.exit(f"deploys: {failure}\n{testbed.all_logs()}")
    finally:
        run(DOCKER, "rm", "--force", "--volumes", *models, allow=(0, 1))


if __name__ == "__main__":
    main()
