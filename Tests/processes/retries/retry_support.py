"""A test case that retries generated programs."""

from api_support import send
from engine_support import EngineCase

EXECUTE = {"execute": True}


class RetryCase(EngineCase):
    def retry(self, run, body=None):
        return self.request("POST", f"/v1/runs/{run['id']}/retry", body or {}, status=202)

    def at_rest(self, run):
        """The run once it has ended, or it or a descendant has stalled. `doubts` has the steps that keep it open."""

        def resting():
            view = self.view(run)
            if view["ended"]:
                return view | {"doubts": []}
            doubts = send(self.node, "GET", f"/v1/runs/{run}/retry")[1].get("unsettled") or []
            if view["stalled"]:
                return view | {"doubts": doubts}
            # The run may have ended or stalled between the two requests.
            view = self.view(run)
            return view | {"doubts": doubts} if doubts and not view["ended"] and not view["stalled"] else None

        return self.node.wait_until(f"run {run} ends or stalls", resting)

    def wait_run(self, run, status="completed"):
        """Fails at once if the run stalls."""
        view = self.at_rest(run)
        self.assertEqual((view["doubts"], view["stalled"], view["status"]), ([], None, status), view)
        return view

    def stalled_at(self, run, step):
        """A run that has stalled at this one unsettled step."""
        view = self.at_rest(run)
        self.assertEqual((view["stalled"] or {}).get("unsettled"), [step], view)
        self.assertEqual([doubt["step"] for doubt in view["doubts"]], [step])
        return view
