"""The files that a run has changed, among many that git ignores."""

from agent_support import AgentCase
from sandbox_support import require_namespaces, rounds, shell
from workspace_support import Working, names, of_run, of_session, tar, write

INSTALL = "mkdir .venv; for n in $(seq 520); do echo x > .venv/$n.py; done"


class ChangedFiles(Working, AgentCase):
    def test_ignored_files_crowd_out_no_change(self):
        require_namespaces()
        agent = self.coder()
        self.node.request("PUT", of_session(agent), tar({".gitignore": ".venv/\n", "old.py": "1", "cart.py": "1"}))
        calls = write("cart.py", "2"), shell(f"{INSTALL}; mkdir -p src/a/b; echo 3 > src/a/b/deep.py; rm old.py")
        run = self.ask(agent, rounds(*calls), session="s")
        files = names(run)
        self.assertEqual((len(files), files[0], files[-1]), (500, "cart.py", "src/a/b/deep.py"))
        self.assertEqual(self.node.request("GET", f"/v1/runs/{run['id']}/files/499").body, b"3\n")
        for root in of_run(run["id"]), of_session(agent):
            page = self.get(f"{root}?changed=true&limit=2")
            listed = page["files"] + self.get(f"{root}?changed=true&from={page['next']}")["files"]
            self.assertEqual(
                [(file["path"], file["change"]) for file in listed],
                [("cart.py", "modified"), ("old.py", "deleted"), ("src/a/b/deep.py", "added")],
            )
