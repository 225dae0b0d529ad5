"""Shows on the running testbed what a mesh must stand: check.py SCRIPTS/TESTBED [--short].

Runs of a YAML agent and a Python agent go on throughout (runs.py), while zones are parted, nodes and workers are killed,
frozen and cut off, datagrams are blocked, the nodes restart and the keys rotate. Each fault must end in one mesh on which
every node agrees. Every wait has a deadline; the figures printed are what was seen, not what is demanded.
"""
import json
import os
import pathlib
import subprocess
import sys
import time
import uuid

from runs import Failure, Remote

HERE = pathlib.Path(__file__).resolve().parent
NODES = [1, 2, 3, 4, 5]
EAST, WEST = [1, 2, 3], [4, 5]
WORKERS = ["worker", "worker2"]
# Seconds: what happens at all happens within them, on whatever machine.
PATIENCE = 300
DOCKER = os.environ.get("DOCKER", "docker")
PROJECT = os.environ.get("COMPOSE_PROJECT_NAME", "meshnode-testbed")
IMAGE = os.environ.get("MESHNODE_IMAGE", "meshnode:testbed")


def say(text):
    print(f"check: {text}", flush=True)


def run(*command, timeout=PATIENCE, input=None, allow=(0,)):
    done = subprocess.run([str(each) for each in command], input=input, capture_output=True, text=True, timeout=timeout)
    if done.returncode not in allow:
        raise Failure(f"{' '.join(map(str, command[:6]))} ended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done


def wait_until(what, condition, seconds, otherwise=lambda: ""):
    """Seconds until `condition()` was true."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > seconds:
            raise Failure(f"not within {seconds} s: {what}\n{otherwise()}")
        time.sleep(1)
    return time.monotonic() - began


def server_states(status):
    return {member["name"]: member["state"] for member in status["members"] if member["name"] != "workstation"}


class Testbed:
    def __init__(self, script):
        self.script = script
        self.ids = {}
        for n, service in [*((n, f"node{n}") for n in NODES), *((name, name) for name in ["model", *WORKERS])]:
            label = "label=com.docker.compose."
            found = run(DOCKER, "ps", "-aq", "--filter", f"{label}project={PROJECT}", "--filter", f"{label}service={service}")
            self.ids[n] = found.stdout.strip()
        self.workers = [name for name in WORKERS if self.ids[name]]
        missing = [n for n in [*NODES, "model"] if not self.ids[n]]
        if missing:
            raise Failure(f"{missing} do not exist; start the testbed with: scripts/testbed up")

    def __call__(self, *arguments):
        return run(self.script, *arguments, timeout=2 * PATIENCE)

    def node(self, n, *command, allow=(0,)):
        """Runs a command in a node."""
        return run(DOCKER, "exec", self.ids[n], *command, allow=allow)

    def status(self, n):
        """Also of a node that is cut off, where the command prints the status and exits with 1."""
        return json.loads(self.node(n, "meshnode", "status", "--format", "json", allow=(0, 1)).stdout)

    def states(self, n):
        return server_states(self.status(n))

    def logs(self, n):
        done = run(DOCKER, "logs", "--tail", "12", self.ids[n])
        return "".join(f"    {n}| {line}\n" for line in (done.stdout + done.stderr).splitlines())

    def all_logs(self):
        return "".join(self.logs(n) for n in [*NODES, *self.workers])

    def wait_agreement(self, seconds=PATIENCE):
        """One mesh: every node says that all five are alive, and nothing else of anybody."""
        everyone = {f"node{n}": "alive" for n in NODES}

        def agree():
            seen = [self.status(n) for n in NODES]
            return len({each["mesh"]["id"] for each in seen}) == 1 and all(
                each["mesh"]["health"] == "healthy" and server_states(each) == everyone
                for each in seen)

        return wait_until("every status says that all five are alive", agree, seconds, self.all_logs)

    def wait_workers(self):
        def attached():
            done = self.node(1, "meshnode", "workers", "-o", "json", allow=range(256))
            return done.returncode == 0 and sum(
                not each.get("frozen") for each in json.loads(done.stdout)["workers"]) == len(self.workers)

        wait_until("the workers are attached", attached, PATIENCE, self.all_logs)


def hardened(testbed):
    """What the compose file promises about a container."""
    for n in NODES:
        identity = testbed.node(n, "sh", "-c", "id -u; grep CapEff /proc/self/status; touch /x 2>&1; stat -c %a /mesh/token")
        uid, capabilities, refusal, mode = identity.stdout.splitlines()
        if uid == "0" or int(capabilities.split()[1], 16) != 0 or "Read-only" not in refusal or mode != "600":
            raise Failure(f"node{n} is not hardened: {identity.stdout}")
    say("five nodes: not root, no capability, read-only root, token in a file of mode 600")


def any_user(testbed):
    """The image on a new volume: as its own user, as one that it does not know, and as OpenShift would run it."""
    name, image = f"{PROJECT}-user", f"{IMAGE}-python" if testbed.workers else IMAGE
    inside = lambda *command, **options: run(DOCKER, "exec", name, *command, **options)
    users = ["7946:7946", "12345:12345", "1000680000:0"]
    for user in users:
        run(DOCKER, "run", "--detach", "--name", name, "--user", user, "--network", "none", "--cap-drop", "ALL",
            "--volume", f"{HERE.parents[1]}/cluster/compose/testbed:/agents:ro", image,
            "start", "--replicas", "1", "--bind", "127.0.0.1:7946", "--definitions", "/agents")
        try:
            wait_until(f"the node of user {user} is ready",
                       lambda: inside("meshnode", "status", "--ready", allow=range(256)).returncode == 0, PATIENCE,
                       lambda: run(DOCKER, "logs", name).stderr)
            inside("sh", "-euc", "mkdir ~/.cache; python3 -c 'import getpass; getpass.getuser()'")
            if testbed.workers:
                run(DOCKER, "exec", "--detach", name, "meshnode", "worker", "/agents/packer.py")
                wait_until(f"the worker of user {user} answers",
                           lambda: "GO MESH" in inside("meshnode", "run", "cheer", "mesh", allow=range(256)).stdout, PATIENCE)
            # The addresses and the format's number are no secret.
            exposed = inside("find", "/data", "-mindepth", "1", "-maxdepth", "1", "-perm", "/077", "!", "-name", "format",
                             "!", "-name", "addresses.json").stdout
            if exposed:
                raise Failure(f"other users can access {exposed}")
        finally:
            run(DOCKER, "rm", "--force", "--volumes", name)
    say(f"the image works as {', '.join(users)}")


def sandbox(testbed):
    """node1 has no sandbox, so its runs go to node3 or node5, whose containers have less memory than a sandbox may use."""
    def finding(n):
        found = json.loads(testbed.node(n, "meshnode", "doctor", "-o", "json", allow=(0, 1)).stdout)["findings"]
        return next(each["what"] for each in found if each["check"] == "sandbox")

    def result(script):
        return testbed.node(1, "meshnode", "run", "shell", script).stdout

    wait_until("the agents are defined", lambda: "shell" in testbed.node(1, "meshnode", "agents").stdout, PATIENCE)
    wait_until("node1 knows of a sandbox", lambda: not any("sandbox" in w for w in testbed.status(1)["node"]["warnings"]),
               PATIENCE, lambda: finding(3))
    if "are refused" not in finding(1) or "/proc" not in finding(3):
        raise Failure(f"doctor says on node1: {finding(1)}\nand on node3: {finding(3)}")
    said = result("hostname; ls /data /mesh 2>/dev/null; env | grep MESHNODE; python3 -c 'print(6 * 7)'")
    if said.split() != ["sandbox", "42"]:
        raise Failure(f"run_code says: {said}")
    said = result("for n in 1 2 3; do python3 -c 'import time; held = b\"x\" * (150 << 20); time.sleep(60)' & done; wait")
    if "MiB of memory" not in said:
        raise Failure(f"a program that would fill its container was not stopped: {said}")
    testbed.wait_agreement()
    say("run_code runs on the nodes that have a sandbox, and is stopped before it fills their memory")


def start_runs(testbed):
    agents = ["clerk", "packer"] if testbed.workers else ["clerk"]
    if not testbed.workers:
        say("NOT TESTED: Python agents, since the testbed has no workers")
    testbed.wait_workers()
    wait_until("the agents are defined", lambda: "clerk" in testbed.node(1, "meshnode", "agents").stdout, PATIENCE)
    volumes = [part for n in NODES for part in ("--volume", f"{PROJECT}_node{n}:/nodes/{n}")]
    command = [DOCKER, "run", "--rm", "--interactive", "--name", f"{PROJECT}-runs", "--network", f"{PROJECT}_mesh", *volumes,
               "--entrypoint", "python3", IMAGE]
    return Remote(command, "model:8000", ",".join(agents), *(f"/nodes/{n}/api.sock" for n in NODES))


def survives(testbed, runs, what, *faults, needs_healing=False):
    """Injects the faults while runs are in their last step. Unless `needs_healing`, they must end while the faults last."""
    runs("hold")
    for fault in faults:
        testbed(*fault)
    runs("release")
    if needs_healing:
        testbed("heal")
    outcome = runs("settle")
    if not needs_healing:
        testbed("heal")
    testbed.wait_agreement()
    testbed.wait_workers()
    say(f"{what}: {outcome}")


def crashes(testbed, runs):
    # Each of these hits the node to which the fault before it has driven the workers.
    survives(testbed, runs, "node2 killed", ("kill", 2))
    survives(testbed, runs, "node4 frozen", ("pause", 4))
    survives(testbed, runs, "node2 cut off from the other nodes", ("partition", 2, "1,3,4,5"))
    survives(testbed, runs, "node3 slow", ("slow", 3))
    if testbed.workers:
        survives(testbed, runs, "worker killed", ("kill", "worker"))
        survives(testbed, runs, "worker2 cut off from all nodes", ("partition", "worker2", "1,2,3,4,5"))
    survives(testbed, runs, "everything killed", *(("kill", n) for n in [*NODES, *testbed.workers]), needs_healing=True)


def workstation(testbed, runs):
    """A member without replicas comes, crashes, comes again and is switched off. The mesh stays healthy throughout."""
    def shows(state):
        members = (member for n in NODES for member in testbed.status(n)["members"] if member["name"] == "workstation")
        return [(member["state"], member["replicas"]) for member in members] == [(state, "none")] * len(NODES)

    for ending, state in (("kill", "workstation"), "dead"), (("workstation", "off"), "left"):
        testbed("workstation", "on")
        wait_until("the workstation is there, without replicas", lambda: shows("alive"), PATIENCE, testbed.all_logs)
        if "workstation" in testbed("cli", "workstation", "partitions", "-o", "json").stdout:
            raise Failure("the workstation has a replica")
        runs("hold")
        testbed(*ending)
        runs("release")
        wait_until(f"the workstation is {state}", lambda: shows(state), PATIENCE, testbed.all_logs)
        testbed.wait_agreement()
        say(f"workstation {state}: {runs('settle')}")


def part_zones(testbed):
    """Seconds until each zone holds the other for dead."""
    testbed("partition", "east", "west")
    began = time.monotonic()
    for ours, others in ((EAST, WEST), (WEST, EAST)):
        expected = {f"node{n}": "alive" for n in ours} | {f"node{n}": "dead" for n in others}
        for n in ours:
            wait_until(
                f"node{n} sees its own zone only", lambda: testbed.states(n) == expected, PATIENCE, testbed.all_logs)
    return time.monotonic() - began


def partition(testbed, runs):
    runs("hold")
    apart = part_zones(testbed)
    runs("release")
    # The packets of the last pair flow again at the end of this, those of the first about two seconds before.
    testbed("heal")
    healed = testbed.wait_agreement()
    say(f"zones parted: each side held the other for dead after {apart:.1f} s; healed: one mesh {healed:.1f} s later")
    say(f"zones parted: {runs('settle')}")
    testbed.wait_workers()


def key_rotation(testbed):
    """Begun in one zone while the other is away, and ended when they are one mesh again."""
    keys = lambda n, *arguments: json.loads(testbed.node(n, "meshnode", "keys", *arguments, "--format", "json").stdout)
    held = lambda n: [key["id"] for key in keys(n, "list")["keys"]]  # the primary first
    everywhere = lambda ids: wait_until(
        f"every node has the keys {ids}", lambda: all(held(n) == ids for n in NODES), PATIENCE,
        lambda: "\n".join(f"node{n}: {held(n)}" for n in NODES))
    old = held(1)
    part_zones(testbed)
    new = keys(1, "install")["key"]
    keys(1, "use", new)
    seen = {n: held(n) for n in NODES}
    if seen != {n: [new, *old] for n in EAST} | {n: old for n in WEST}:
        raise Failure(f"east should seal with {new} and west know nothing of it: {seen}")
    testbed("heal")
    testbed.wait_agreement()
    late = everywhere([new, *old])
    for key in old:
        keys(5, "remove", key)
    everywhere([new])
    testbed.wait_agreement()
    say(f"keys rotated in east while west was away: west seals with the new key {late:.1f} s after they agree on the "
        "members; the old one is removed everywhere")


def datagrams_blocked(testbed, seconds):
    """The stream stands in for the datagrams: nobody is given up, and both ends name the cause."""
    testbed("partition", 1, 4, "--udp")
    warned = lambda n, other: any(f"UDP to node{other} " in text for text in testbed.status(n)["node"]["warnings"])
    lost = lambda: [f"node{n}: {states}" for n in NODES if "dead" in (states := testbed.states(n)).values()]
    began = time.monotonic()
    for n, other in ((1, 4), (4, 1)):
        wait_until(
            f"node{n} says that UDP to node{other} is blocked", lambda: warned(n, other), PATIENCE, testbed.all_logs)
    named = time.monotonic() - began
    while time.monotonic() - began < seconds:
        if found := lost():
            raise Failure(f"somebody is held for dead: {found}")
        time.sleep(0.5)
    testbed("heal")
    cleared = wait_until(
        "nobody warns any more", lambda: not any(warned(n, other) for n, other in ((1, 4), (4, 1))), PATIENCE,
        testbed.all_logs)
    testbed.wait_agreement()
    say(f"UDP blocked between node1 and node4 for {seconds} s: nobody dead; named after {named:.1f} s, "
        f"{cleared:.1f} s after the end not any more")


class Load:
    """Senders in a container beside the nodes; see load.py."""

    def __init__(self, testbed):
        self.testbed = testbed
        self.name = f"{PROJECT}-load"
        self.remove()
        volumes = [part for n in NODES for part in ("--volume", f"{PROJECT}_node{n}:/nodes/{n}")]
        run(DOCKER, "create", "--interactive", "--name", self.name, "--network", "none", *volumes,
            "--entrypoint", "python3", IMAGE, "-c", (HERE / "load.py").read_text(),
            uuid.uuid4().hex[:8])
        run(DOCKER, "start", self.name)
        wait_until("messages are acknowledged", lambda: len(self.lines()) > 20, PATIENCE, self.errors)

    def lines(self):
        return run(DOCKER, "logs", self.name).stdout.splitlines()

    def errors(self):
        return run(DOCKER, "logs", self.name).stderr

    def finish(self):
        """Keys of all acknowledged messages."""
        run(DOCKER, "kill", "--signal", "TERM", self.name, allow=(0, 1))
        code = run(DOCKER, "wait", self.name, timeout=2 * PATIENCE).stdout.strip()
        *keys, last = self.lines() or ["nothing"]
        if code != "0" or last != f"end {len(keys)}":
            raise Failure(f"the senders ended with {code}: {self.errors()}")
        return set(keys)

    def remove(self):
        run(DOCKER, "rm", "--force", self.name, allow=(0, 1))


def processed(testbed):
    """Keys in the journals of the actors, and how many lines there are: where the effect happened."""
    keys, lines = set(), 0
    for n in NODES:
        journal = testbed.node(n, "sh", "-c", "cat /data/wordcount.journal 2>/dev/null || true").stdout
        for line in journal.splitlines():
            keys.add(json.loads(line)["key"])
            lines += 1
    return keys, lines


def rolling_restart(testbed):
    testbed.node(1, "meshnode", "apply", "-f", "/handlers/wordcount.yaml")
    load = Load(testbed)
    try:
        began = time.monotonic()
        for n in NODES:
            testbed("restart", n)
            testbed.wait_agreement()
        took = time.monotonic() - began
        acknowledged = load.finish()
    finally:
        load.remove()
    missing = lambda: acknowledged - processed(testbed)[0]
    wait_until("every acknowledged message is processed", lambda: not missing(), PATIENCE,
               lambda: f"missing: {sorted(missing())[:10]}\n{testbed.all_logs()}")
    keys, lines = processed(testbed)
    say(f"rolling restart of five nodes in {took:.0f} s: {len(acknowledged)} messages acknowledged, "
        f"{len(keys & acknowledged)} of them processed, {lines - len(keys)} twice")


def main():
    script, *flags = sys.argv[1:]
    short = flags == ["--short"]
    if flags and not short:
        sys.exit(f"check: unknown arguments {flags}; the only one is --short")
    faults = {
        "partition": lambda: partition(testbed, runs),
        "crashes": lambda: crashes(testbed, runs),
        "datagrams": lambda: datagrams_blocked(testbed, 15 if short else 60),
        "restart": lambda: rolling_restart(testbed),
        "keys": lambda: key_rotation(testbed),
        "workstation": lambda: workstation(testbed, runs),
    }
    chosen = os.environ.get("TESTBED_FAULTS", "").split() or ["partition"] * (0 if short else 2) + list(faults)
    if unknown := set(chosen) - set(faults):
        sys.exit(f"check: TESTBED_FAULTS has {', '.join(sorted(unknown))}; it takes {' '.join(faults)}")
    try:
        testbed = Testbed(script)
        testbed("heal")
        testbed.wait_agreement()
        hardened(testbed)
        any_user(testbed)
        sandbox(testbed)
        runs = start_runs(testbed)
        try:
            for name in chosen:
                faults[name]()
            say(runs("finish"))
        finally:
            run(DOCKER, "rm", "--force", f"{PROJECT}-runs", allow=(0, 1))
            runs.close()
    except (Failure, subprocess.TimeoutExpired) as failure:
        sys.exit(f"check: failed: {failure}")
    say("everything held")


if __name__ == "__main__":
    main()
