"""An agent whose model makes the tool calls that its input lists, and the promises of the sandbox as tests.

Every program here is bounded by itself, so a limit that fails harms nothing.
"""

import io
import json
import os
import secrets
import socket
import subprocess
import tarfile
import unittest
from pathlib import Path

from agent_support import API_KEY, AgentCase
from site_server import Site
from support import wait_until

# isort: split
from scripted import Call

RUN_CODE = {"name": "run_code", "type": "builtin"}
SMALL = {**RUN_CODE, "config": {"memory": "64MiB", "processes": 8}}
STOPPED = "the sandbox has stopped the program"
TOO_MUCH_OUTPUT = "head -c 65M /dev/zero"
FILE_LIMITS = "500,000 files and directories, or 8 GiB"


def require_namespaces():
    user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] if os.geteuid() == 0 else []
    trial = subprocess.run([*user, "unshare", "--user", "--map-root-user", "--mount", "--net", "true"], check=False)
    if trial.returncode != 0:
        raise unittest.SkipTest("NOT TESTED HERE: the kernel gives an ordinary user no namespaces")


def python(code):
    return ["run_code", {"code": code}]


def shell(code):
    return ["run_code", {"code": code, "language": "shell"}]


def obey(request):
    """The input is a list of rounds, each a list of calls. The answer lists the results."""
    messages = request.body["messages"]
    texts = [m["content"] if isinstance(m["content"], str) else json.dumps(m["content"]) for m in messages]
    start = max(index for index, text in enumerate(texts) if messages[index]["role"] == "user" and "ROUNDS" in text)
    content = messages[start]["content"]
    text = content if isinstance(content, str) else "".join(part.get("text", "") for part in content)
    rounds = json.JSONDecoder().raw_decode(text.split("ROUNDS", 1)[1])[0]
    done = sum(message["role"] == "assistant" for message in messages[start:])
    if done < len(rounds):
        return [Call(*call) for call in rounds[done]]
    return [json.dumps([message["content"] for message in messages[start:] if message["role"] == "tool"])]


def rounds(*calls):
    """A tuple of calls is one round."""
    return "ROUNDS" + json.dumps([call if isinstance(call, tuple) else [call] for call in calls])


def processes_with(word):
    found = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if word.encode() in file.read_bytes():
                found.append(int(file.parent.name))
        except OSError:
            pass
    return found


def sleeper():
    """A command that sleeps for two minutes, and the word by which its process is found."""
    word = f"120.{secrets.randbelow(10**12)}"
    return f"sleep {word}", word


def cached(node):
    """The workspaces that a node has unpacked."""
    return [tree / "state" for tree in (node.data / "workspaces").glob("*")]


class SandboxCase(AgentCase):
    @classmethod
    def setUpClass(cls):
        require_namespaces()
        super().setUpClass()

    def coder(self, *tools, **spec):
        return self.agent(self.model(obey), tools=list(tools or [RUN_CODE]), **spec)

    def results(self, agent, *calls, **fields):
        return json.loads(self.ask(agent, rounds(*calls), **fields)["output"])

    def result(self, call, tool=RUN_CODE):
        (result,) = self.results(self.coder(tool), call)
        return result


class Promises:
    """For a SandboxCase, however its node was started."""

    def test_doctor_has_seen_it_work(self):
        (finding,) = (found for found in self.get("/v1/doctor")["findings"] if found["check"] == "sandbox")
        self.assertEqual(finding["severity"], "fine", finding)

    def test_a_rule_opens_the_network_for_its_server_only(self):
        allowed, other = (self.enterContext(Site({"*": "ok"})) for _ in range(2))
        tool = {**RUN_CODE, "config": {"network": [{"url": allowed.url}]}}
        self.assertEqual(self.result(shell(f"curl -s {other.url} {allowed.url}"), tool), "ok")
        self.assertEqual(other.seen, [])

    def test_nothing_of_the_node_is_inside(self):
        code = f"""if True:
            import json, os, socket
            def can(action, *arguments):
                try: action(*arguments)
                except OSError: return False
                return True
            print(json.dumps({{
                "paths": [p for p in [{str(self.node.data)!r}, "/sys", "/run", "/var", "/home", "/root", "/usr/src",
                                      "/etc/shadow", "/etc/ssl/private", "/etc/pip.conf", "/etc/npmrc"]
                          if os.path.lexists(p)],
                "writable": [p for p in ["/", "/bin", "/etc", "/dev", "/state", "/tmp"] if os.access(p, os.W_OK)],
                "descriptors": [n for n in range(3, 1024) if can(os.fstat, n)],
                "processes": [n for n in range(1, 40000) if can(os.kill, n, 0)],
                "host": socket.gethostname(), "environment": dict(os.environ)}}))"""
        found = json.loads(self.result(python(code)))
        environment = found.pop("environment")
        wanted = {"paths": [], "writable": ["/state", "/tmp"], "descriptors": [], "processes": [1, 2]}
        self.assertEqual(found, {**wanted, "host": "sandbox"})
        self.assertEqual(
            {name for name in environment if not name.startswith("PYTHON")},
            {"HOME", "JAVA_TOOL_OPTIONS", "LANG", "OMP_NUM_THREADS", "PATH", "PWD"},
        )
        self.assertNotIn(API_KEY, environment.values())

    def test_proc_shows_only_the_sandbox_and_changes_nothing_of_the_node(self):
        code = """if True:
            import glob, json, os
            found = {"processes": glob.glob("/proc/[0-9]*"), "program": os.readlink("/proc/self/exe")}
            found["secrets"] = open("/proc/cmdline").read() + open("/proc/keys").read()
            paths = [f"{top}/{name}" for top, _, names in os.walk("/proc") for name in names]
            others = [path for path in paths if os.path.isfile(path) and not path.startswith("/proc/2/")]
            found["writable"] = [path for path in others if os.access(path, os.W_OK)]
            found["root"] = os.listdir("/proc/self/root") == os.listdir("/")
            found["interfaces"] = [line.split(":")[0].strip() for line in open("/proc/net/dev") if ":" in line]
            print(json.dumps(found))"""
        found = json.loads(self.result(python(code)))
        self.assertEqual(sorted(found.pop("processes")), ["/proc/1", "/proc/2"])
        self.assertIn("python3", found.pop("program"))
        self.assertEqual(found, {"secrets": "", "writable": [], "root": True, "interfaces": ["lo"]})

    def test_a_debugger_traces_the_programs_but_not_the_first_process(self):
        code = """if True:
            import ctypes, os, subprocess
            libc, seize = ctypes.CDLL(None, use_errno=True), 0x4206
            child = subprocess.Popen(["sleep", "25"]).pid
            for process in child, 1:
                print(libc.ptrace(seize, process, 0, 0), os.path.exists(f"/proc/{process}/mem"))
            print(libc.process_vm_writev(1, 0, 0, 0, 0, 0), os.listdir("/proc/1"))"""
        self.assertEqual(self.result(python(code)), "0 True\n-1 False\n-1 []")

    def test_it_has_what_a_shell_has(self):
        code = """diff <(echo a) <(echo a) && echo same >/dev/stdout
            python -c 'import os; print(os.ttyname(os.openpty()[1]))'
            python3 -c 'import mmap; print(len(mmap.mmap(-1, 1 << 30, mmap.MAP_PRIVATE)) >> 30, "GiB reserved")'
            grep -c @ /etc/gitconfig"""
        self.assertEqual(self.result(shell(code), SMALL), "same\n/dev/pts/0\n1 GiB reserved\n1")

    def test_it_reaches_no_socket(self):
        tcp = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        abstract = self.enterContext(socket.socket(socket.AF_UNIX))
        abstract.bind(name := "\0meshnode-" + secrets.token_hex(8))
        abstract.listen()
        code = f"""if True:
            import errno, socket
            for family, address in [(socket.AF_INET, {tcp.getsockname()}), (socket.AF_UNIX, {name!r}),
                                    (socket.AF_UNIX, {str(self.node.data / "api.sock")!r})]:
                print(errno.errorcode.get(socket.socket(family).connect_ex(address)))
            print([name for _, name in socket.if_nameindex()])
            socket.socket(socket.AF_VSOCK)"""
        lines = self.result(python(code)).splitlines()
        self.assertEqual(lines[:4], ["ECONNREFUSED", "ECONNREFUSED", "ENOENT", "['lo']"])
        self.assertIn("Address family not supported", lines[-2])

    def test_it_gains_no_privileges(self):
        said = self.result(shell("id -u; unshare --user true; ulimit -H -u 100; /usr/sbin/chroot / true"))
        self.assertRegex(said, r"(?s)^1000\n.*unshare failed.*cannot modify limit.*chroot.*not permitted")

    def test_time_is_limited_and_no_process_is_left(self):
        command, word = sleeper()
        said = self.result(shell(f"trap '' TERM; setsid {command} & {command}"), {**RUN_CODE, "timeout": 1})
        self.assertRegex(said, f"{STOPPED}.*did not finish within")
        self.assertEqual(processes_with(word), [])
        self.assertEqual(self.result(shell(f"setsid {command} & echo left")), "left")
        self.assertEqual(processes_with(word), [])

    def test_a_cancel_ends_the_program(self):
        command, word = sleeper()
        run = self.start(self.coder({**RUN_CODE, "timeout": 600}), rounds(shell(f"setsid {command} & wait")))
        wait_until("the program runs", lambda: processes_with(word))
        self.cancel(run)
        self.wait_run(run, "canceled")
        wait_until("the program has ended", lambda: not processes_with(word))

    def test_memory_is_limited_for_one_process_and_for_all_together(self):
        # The children hide from other processes of their user, as far as they can.
        children = """if True:
            import ctypes, os, time
            for _ in range(4):
                if not os.fork():
                    ctypes.CDLL(None).prctl(4, 0)
                    held = b"x" * (30 << 20)
                    break
            time.sleep(25)"""
        large = "import time; held = b'x' * (100 << 20); time.sleep(25)"
        files = "head -c 40M /dev/zero >/tmp/a; head -c 40M /dev/zero >/dev/shm/a; sleep 25"
        unseen = """if True:
            import mmap, os
            for make in (lambda: mmap.mmap(-1, 4096), lambda: os.memfd_create("m"),
                         lambda: mmap.mmap(os.open("/dev/zero", os.O_RDWR), 4096)):
                try: make()
                except OSError: print("refused")"""
        calls = python(large), python(children), shell(files), python(unseen)
        one, several, in_files, shared = self.results(self.coder(SMALL), *calls)
        for said in one, several, in_files:
            self.assertRegex(said, f"{STOPPED}.*64 MiB of memory")
        self.assertEqual(shared.split(), ["refused"] * 3)

    def test_shared_memory_needs_its_setting_and_counts(self):
        code = """if True:
            import ctypes, mmap, time
            print([ctypes.CDLL(None).shmget(0, size, 0o1600) >= 0 for size in (56, 1 << 20)])
            held = mmap.mmap(-1, {} << 20)
            for start in range(0, len(held), 4096): held[start] = 1
            print("mapped"), time.sleep({})"""
        tool = {**SMALL, "config": {**SMALL["config"], "shared_memory": True}}
        small, large = self.results(self.coder(tool), python(code.format(1, 0)), python(code.format(100, 25)))
        self.assertEqual(small, "[True, False]\nmapped")
        self.assertRegex(large, f"{STOPPED}.*64 MiB of memory")
        self.assertRegex(self.result(python(code.format(1, 0))), r"(?s)^\[False, False\].*not permitted")

    def test_an_overlay_keeps_each_sessions_changes_apart(self):
        agent = self.coder({**RUN_CODE, "config": {"overlay": True}})
        with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
            for name, content in {".gitignore": b"lib", "lib/a": b"base", "lib/large": bytes(1 << 20)}.items():
                member = tarfile.TarInfo(name)
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
        stored = self.node.request("PUT", f"/v1/agents/{agent}/bases/default/workspace", data.getvalue())
        self.assertEqual(stored.status, 200, stored.body)
        look = shell("stat -fc %T .; ls lib; cat lib/a")
        _, own = self.results(agent, shell("echo -n ' own' >>lib/a; rm lib/large"), look, session="one")
        self.assertEqual(own, "overlayfs\na\nbase own")
        self.assertEqual(self.results(agent, look, session="two"), ["overlayfs\na\nlarge\nbase"])

    def test_the_number_of_sockets_is_limited(self):
        code = """if True:
            import os, socket, time
            for _ in range(17):
                if not os.fork(): held = [socket.socketpair() for _ in range(500)]; break
            time.sleep(25)"""
        self.assertRegex(self.result(python(code)), f"{STOPPED}.*memory")

    def test_a_program_holds_no_memory_in_its_input(self):
        script = "cat; for n in 0 3 4 5 6 7 8 9; do (head -c 1M /dev/zero >&$n) 2>/dev/null && echo $n; done; true"
        tool = {"name": "program", "type": "exec", "command": ["sh", "-c", script], "sandbox": True}
        self.assertEqual(self.result(["program", {}], tool), "{}")

    def test_processes_are_limited(self):
        code = """if True:
            import os, time
            for count in range(1, 20):
                try:
                    if not os.fork(): time.sleep(25); os._exit(0)
                except BlockingIOError: break
            print(count)"""
        self.assertEqual(self.result(python(code), SMALL), "8")

    def test_output_is_limited(self):
        long, endless = self.results(
            self.coder(), python("print('first' + 'x' * 200000 + 'last')"), shell(f"{TOO_MUCH_OUTPUT}; sleep 25")
        )
        self.assertRegex(long, r"^firstx+\n\[truncated: \d+ bytes are left out\]\nx+last\n\[the whole output is in ")
        self.assertLess(len(long), 64 << 10)
        self.assertRegex(endless, f"{STOPPED}.*printed more than 64 MiB")

    def test_files_are_limited_and_a_stopped_program_changes_none(self):
        calls = [
            shell("echo kept >a"),
            shell("head -c 260M /dev/zero >/tmp/big"),
            shell("truncate -s 1T sparse; fallocate --keep-size -l 1M sparse; rm sparse"),
            shell("rm a; truncate -s 5G one two"),
            shell("ls; cat a"),
        ]
        _, full, huge, sparse, left = self.results(self.coder(), *calls)
        self.assertIn("No space left", full)
        self.assertRegex(huge, "(?s)File size limit exceeded.*fallocate failed")
        self.assertRegex(sparse, f"{STOPPED}.*{FILE_LIMITS}")
        self.assertEqual(left, "a\nkept")

    def test_a_running_program_is_stopped_at_the_limit_of_its_files(self):
        said = self.result(shell("truncate -s 5G one two; sleep 25; rm one two"))
        self.assertRegex(said, f"{STOPPED}.*{FILE_LIMITS}")

    def test_a_file_that_is_deleted_but_open_counts(self):
        code = "exec 3>one 4>two; rm one two; python3 -c 'import os\nfor n in 3, 4: os.ftruncate(n, 5 << 30)'"
        self.assertRegex(self.result(shell(f"{code}; sleep 25")), f"{STOPPED}.*{FILE_LIMITS}")

    def test_the_node_keeps_only_files_directories_and_links(self):
        code = (
            "ln -s closed/file link; mkfifo pipe; touch $'a\\nb' $'\\xff'; ln -s $'\\xff' odd; mkdir -p closed empty;"
        )
        code += "echo x >closed/file; echo y >tool; chmod 6750 tool; chmod 0 closed/file closed ."
        look = shell("find . -mindepth 1 -printf '%p %y %m\\n' | sort; cat link")
        run = self.ask(self.coder(), rounds(shell(code), look))
        first, second = json.loads(run["output"])
        for name in "'pipe'", "'a\\nb'", "'odd'":
            self.assertIn(name, first.split("[not kept:")[1])
        kept = ["./closed d 700", "./closed/file f 400", "./empty d 755", "./link l 777", "./tool f 750", "x"]
        self.assertEqual(second.splitlines(), kept)
        self.assertEqual([file["name"] for file in run["files"]], ["closed/file", "tool"])

    def test_the_node_follows_no_link_that_a_program_leaves(self):
        outside = self.mesh.folder / "outside"
        outside.mkdir()
        (outside / "file").write_text("not for the sandbox")

        def status():
            return [(path, path.stat().st_ctime_ns) for path in (outside, *outside.iterdir())]

        before, agent = status(), self.coder()
        plain = "rm -rf d f; mkdir d; echo 1 >d/file; echo 2 >d/new; echo 3 >f"
        links = f"rm -r d f; ln -s {outside} d; ln -s {outside}/file f"
        # The node undoes the changes of a stopped program, and so writes where the links are.
        calls = plain, f"{links}; {TOO_MUCH_OUTPUT}; sleep 25", "cat d/* f", links, "readlink d f; cat f"
        run = self.ask(agent, rounds(*map(shell, calls)), session="links")
        _, stopped, restored, _, kept = json.loads(run["output"])
        self.assertIn(STOPPED, stopped)
        self.assertEqual(restored, "1\n2\n3")
        self.assertRegex(kept, f"^{outside}\n{outside}/file\ncat: f: No such file")
        self.assertFalse(run.get("files"))
        session = f"/v1/agents/{agent}/sessions/links"
        self.assertNotIn(b"not for the sandbox", self.node.request("GET", f"{session}/workspace/archive").body)
        self.get(f"{session}/workspace/file?path=f", status=400)
        self.get(f"{session}/workspace/file?path=d/file", status=404)
        self.delete_with_its_cache(session, lambda state: (state / "d").is_symlink())
        self.assertEqual(status(), before)

    def test_very_deep_directories_are_removed(self):
        deep = """if True:
            import os
            for _ in range(1100):
                os.mkdir("deep" * 25), os.chdir("deep" * 25), os.chmod("..", 0o100)
        """
        agent, count = self.coder(), shell("find . -mindepth 1 | wc -l")
        stopped = python(deep + "    print('x' * (65 << 20)); import time; time.sleep(25)")
        said = self.results(agent, stopped, count, python(deep), count, session="deep")
        self.assertIn(STOPPED, said[0])
        self.assertIn("[not kept:", said[2])
        # A path has at most 1,024 bytes.
        self.assertEqual(said[1::2], ["0", "10"])
        self.delete_with_its_cache(f"/v1/agents/{agent}/sessions/deep", lambda state: (state / ("deep" * 25)).exists())

    def delete_with_its_cache(self, session, is_its):
        (tree,) = (state.parent for state in cached(self.node) if is_its(state))
        self.assertLess(self.node.request("DELETE", f"{session}?runs=true").status, 300)
        wait_until("the node has removed its copy", lambda: not tree.exists())
