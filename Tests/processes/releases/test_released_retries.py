"""The failed, stalled and half-retried runs of 0.5.0 can be retried and settled, and keep their idempotency keys.

Tests/fixtures/make_retry_directories.py started them, and Tests/fixtures/retry_agents.py and .ts are their workers.
"""

import unittest
from typing import Any

from api_support import need, send
from fixture_workers import FIXTURES, effects, released_sdk, start_plans, start_typescript
from released_case import NEW, ReleasedCase
from typescript_support import needs_typescript

RELEASE = FIXTURES / "5871295"
STEPS = ["reserve", "charge", "check", "pack", "send", "bill"]


class ReleasedRetries(ReleasedCase):
    def retry(self, name: str, **body: Any) -> None:
        self.runs[name] = need(self.node, "POST", f"/v1/runs/{self.runs[name]}/retry", body)["id"]

    def executed(self, name: str) -> list[str]:
        """The steps of this run since the upgrade."""
        steps = [effect.partition("=")[0].split(".") for effect in effects(self.mesh)]
        return [step for run, step in steps if run == name]

    def unsettled(self, name: str) -> list[str]:
        return [each["step"] for each in self.get(f"/v1/runs/{self.runs[name]}/retry")["unsettled"]]

    def check_rest(self, name: str, first_new: str, **results: str) -> None:
        """The run completes, and executes only the steps from `first_new` on. A result names its step's phase."""
        rest = STEPS[STEPS.index(first_new) :]
        self.check_outputs({name: {step: NEW if step in rest else "first" for step in STEPS} | results})
        self.assertEqual(self.executed(name), rest)

    def check_failed(self) -> None:
        self.assertEqual(
            send(self.node, "POST", f"/v1/runs/{self.runs['failed']}/retry", {"match_by_input": True})[0], 409
        )
        self.retry("failed")
        self.check_rest("failed", "send")

    def check_half_retried(self) -> None:
        self.retry("retried")
        self.check_rest("retried", "send", check="second", pack="second")

    def check_stalled(self) -> None:
        self.node.wait_until("the run is stalled", lambda: self.view("stalled")["stalled"])
        self.retry("stalled")
        self.check_rest("stalled", "bill")

    def check_execute(self) -> None:
        """0.5.0 has already retried this run once."""
        self.retry("lost")
        self.assertEqual(self.ended("lost")["error"]["code"], "outcome_unknown")
        self.assertEqual((self.unsettled("lost"), self.executed("lost")), (["charge#0"], []))
        self.retry("lost", settle={"charge#0": {"execute": True}})
        self.check_rest("lost", "charge")

    def check_result(self) -> None:
        self.assertEqual(self.unsettled("charged"), ["charge#0"])
        self.retry("charged", settle={"charge#0": {"result": "by hand"}})
        self.check_rest("charged", "check", charge="by hand")

    def check_child(self) -> None:
        self.assertEqual(self.unsettled("child"), ["deliver#0/pack#0"])
        self.retry("child", settle={"deliver#0/pack#0": {"execute": True}})
        self.check_rest("child", "pack")

    def check_keys(self) -> None:
        old, new = (dict(each.split("=") for each in lines) for lines in (self.saved["effects"], effects(self.mesh)))
        repeated = ["child.pack", "failed.send", "lost.charge", "retried.send"]
        self.assertEqual({step: new.get(step) for step in repeated}, {step: old[step] for step in repeated})
        keys = list((old | new).values())
        self.assertEqual(len(set(keys)), len(keys), "two steps share a key")

    def check_python(self, has_old_sdk: bool) -> None:
        self.open(RELEASE / "retries/stopped.tar.xz", None)
        self.check_saved_answers()
        sdk = released_sdk(self.mesh, RELEASE) if has_old_sdk else {}
        start_plans(self.mesh, self.node, "retry_agents.py", PHASE=NEW, **sdk)
        self.check_retries()

    def check_typescript(self, has_old_sdk: bool) -> None:
        self.open(RELEASE / "retries-typescript/stopped.tar.xz", None)
        self.check_saved_answers()
        start_typescript(self.mesh, self.node, NEW, RELEASE if has_old_sdk else None, "retry_agents.ts")
        self.check_retries()

    def check_retries(self) -> None:
        retries = self.check_failed, self.check_half_retried, self.check_stalled
        for check in *retries, self.check_execute, self.check_result, self.check_child, self.check_keys:
            with self.subTest(check.__name__):
                check()

    def test_the_runs_of_5871295_with_its_sdk(self) -> None:
        self.check_python(has_old_sdk=True)

    def test_the_runs_of_5871295_with_this_sdk(self) -> None:
        self.check_python(has_old_sdk=False)

    @needs_typescript
    def test_the_typescript_runs_of_5871295_with_its_sdk(self) -> None:
        self.check_typescript(has_old_sdk=True)

    @needs_typescript
    def test_the_typescript_runs_of_5871295_with_this_sdk(self) -> None:
        self.check_typescript(has_old_sdk=False)


if __name__ == "__main__":
    unittest.main()
