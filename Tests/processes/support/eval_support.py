"""A test case for evaluations."""

import json

from access_support import AccessCase
from agent_support import NUMBERS


def calling(*calls):
    """A model that makes these calls, and then repeats their results."""
    return lambda request: ["re: ", " ".join(request.contents("tool"))] if request.contents("tool") else list(calls)


class EvalCase(AccessCase):
    def save(self, content, suffix=".jsonl"):
        if isinstance(content, list):
            content = "".join(json.dumps(each) + "\n" for each in content)
        path = self.mesh.folder / f"file{next(NUMBERS)}{suffix}"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return path

    def report(self, agent, cases, *flags, status=0):
        result = self.node.command("eval", agent, self.save(cases), "-o", "json", *flags)
        self.assertEqual(result.returncode, status, result.stdout + result.stderr)
        return json.loads(result.stdout)

    def failures(self, agent, cases, *flags, status=1):
        return [each["results"][0]["failures"] for each in self.report(agent, cases, *flags, status=status)["cases"]]

    def cases(self, *arguments):
        return list(map(json.loads, self.succeed(self.node.command("runs", "cases", *arguments)).stdout.splitlines()))

    def flow(self, body):
        name = f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", name, {"flow": body})
        return name
