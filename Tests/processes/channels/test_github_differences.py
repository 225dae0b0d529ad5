"""What the channel `github` needs beyond what Gitea needs: two kinds of tokens, Actions, conflicts and reviews."""

import unittest

from forges import Person
from gitea_server import User
from github_stand_in import API, FINE_GRAINED
from github_storage import SIGNATURE
from support import wait_until
from ticket_support import GitHubCase, branch_of, last_message

COPILOT = "copilot-pull-request-reviewer[bot]"
TRACEBACK = '  File "cart.py", line 3, in <module>\n\x1b[31mAssertionError\x1b[0m: 3 !=\u200b 6'
EXPLAINED = """\
> The job 'tests' ended in the step 'Run the tests'. The end of its log:
> Current runner version: '2.325.0'
>   File "cart.py", line 3, in <module>
> AssertionError: 3 != 6
> ##[error]Process completed with exit code 1."""


class Tokens(GitHubCase):
    def fine_grained(self, **permissions):
        self.store(value := self.github.token("bot", permissions=FINE_GRAINED | permissions))
        return self.github.tokens[value]

    def test_a_collaborator_is_told_to_use_a_classic_token_and_that_works(self):
        self.github.repositories[self.repository].collaborators.add("bot")
        self.fine_grained()
        self.coder()
        self.wait_trouble("HTTP 404.*team as its resource owner.*only a collaborator needs a classic token")
        self.assertNotIn("account write", self.troubles())
        self.store(self.github.token("bot", scopes=("public_repo",)))
        self.wait_trouble("HTTP 404.*give the token the scope repo")
        self.store(self.github.token("bot", scopes=("repo",)))
        self.wait_healthy()
        self.shown(self.ann.assign())

    def test_the_status_names_a_token_that_cannot_push_although_its_account_can(self):
        self.work_on(self.forge.repository("team/open", private=False))
        (token := self.fine_grained()).is_approved = False
        self.coder()
        self.wait_trouble("the token cannot push.*waiting for approval")
        token.is_approved = True
        self.wait_healthy()
        self.fine_grained(contents="read")
        self.wait_trouble("the token cannot push.*write access to contents")


class Checks(GitHubCase):
    def workflow(self, commit, output="", **jobs):
        return self.github.run_workflow(self.repository, commit, jobs, output)

    def test_either_token_brings_the_failed_step_and_its_log_and_stays_off_the_logs_host(self):
        model, _, pull, commit = self.proposed()
        jobs = {"lint": "success", "sibling": "cancelled", "tests": "failure"}
        self.workflow(commit, TRACEBACK, **jobs)
        heading = f"1 check failed for commit {commit[:12]} of agent/issue-1:\n\n"
        self.assertEqual(last_message(model.wait_requests(2)), f"{heading}> tests\n{EXPLAINED}")

        self.shown(pull)
        self.store(self.github.token("bot", permissions=FINE_GRAINED))
        self.assertEqual(last_message(model.wait_requests(3)), f"{heading}> CI\n{EXPLAINED}")
        self.assertEqual([each.headers["Authorization"] for each in self.github.storage.requests], [None, None])

    def test_of_a_long_log_the_model_gets_only_the_end(self):
        model, _, _, commit = self.proposed()
        self.workflow(commit, f"{'x' * 1_000}\n" * 17_000 + "the cause", tests="failure")
        told = last_message(model.wait_requests(2))
        self.assertIn("x\n> the cause\n> ##[error]", told)
        self.assertLess(len(told), 9_000)

    def test_a_late_log_is_awaited_and_a_lost_one_holds_up_no_run(self):
        model, _, _, commit = self.proposed()
        storage = self.github.storage
        self.proxy.refuses = lambda request: "/check-runs" in request.path
        self.wait_trouble("503")
        self.workflow(commit, tests="failure")
        storage.blobs.clear()
        self.proxy.refuses = lambda _: False
        wait_until("the channel asks for the log again", lambda: len(storage.requests) >= 2)
        self.assertEqual(len(model.requests), 1)
        self.github.ahead = 30
        told = last_message(model.wait_requests(2))
        self.assertRegex(told, r"in the step 'Run the tests'.*\n> \[The log could not be read: .*HTTP 404")
        self.assertNotIn(SIGNATURE, told)

    def test_a_log_comes_from_a_private_address_only_if_the_channel_allows_those(self):
        model, _, _, commit = self.proposed(config={"private": False})
        self.workflow(commit, tests="failure")
        self.assertIn("its host is not public", last_message(model.wait_requests(2)))
        self.assertEqual(self.github.storage.requests, [])

    def test_a_canceled_job_is_a_failure_unless_a_later_attempt_has_replaced_it(self):
        model, _, pull, commit = self.proposed()
        self.proxy.refuses = lambda request: "/check-runs" in request.path
        self.wait_trouble("503")
        self.workflow(commit, build="cancelled", tests="cancelled")
        self.workflow(commit, build=None)
        self.proxy.refuses = lambda _: False
        self.assert_quiet(pull, 0)
        self.workflow(commit, "test_total ...", build="success", tests="cancelled")
        told = last_message(model.wait_requests(2))
        self.assertRegex(told, r"(?s)^1 check failed.*> tests\n> It was canceled, perhaps at its time limit")
        self.assertIn("> test_total ...\n> ##[error]The operation was canceled.", told)

    def test_a_canceled_job_counts_once_although_a_later_suite_hides_it_for_a_while(self):
        model, _, pull, commit = self.proposed()
        self.workflow(commit, tests="cancelled")
        self.shown(pull)
        later = self.workflow(commit, lint=None)
        self.assert_quiet(pull, 1)
        comments, downloads = self.comments(pull), len(self.github.storage.requests)
        later.jobs[0].conclusion = "success"
        self.assert_quiet(pull, 1)
        self.assertEqual((len(model.requests), len(self.github.storage.requests)), (2, downloads))
        self.assertEqual(len(self.comments(pull)), len(comments))

    def test_a_conflict_starts_one_run_for_each_commit(self):
        model, number, pull, _ = self.proposed()
        issue = self.github.repositories[self.repository].issues[pull]
        issue.mergeable = False
        self.assertRegex(last_message(model.wait_requests(2)), rf"#{pull} conflicts with main\.\n.*merge `origin/main`")
        self.shown(pull)
        for mergeable in None, False:
            issue.mergeable = mergeable
            self.assert_quiet(pull, 1)
        self.forge.commit(self.repository, branch_of(number), "NOTES")
        self.shown(pull, index=1)


class Reviews(GitHubCase):
    def outlast_changes(self):
        """Waits until no poll lists the pull request any more."""
        self.github.ahead += 120
        self.settle()
        self.settle()

    def test_a_review_that_no_poll_lists_brings_the_lines_of_its_remarks(self):
        model, _, pull, _ = self.proposed()
        self.outlast_changes()
        suggestion = "```suggestion\ntotal = 0\n```"
        remarks = [
            {"path": "cart.py", "start_line": 3, "line": 8, "body": suggestion},
            {"path": "old.py", "line": 5, "body": "Outdated."},
            {"path": "all.py", "subject_type": "file", "body": "Split it."},
        ]
        self.proxy.refuses = lambda request: "/reviews" in request.path
        self.ann.api("POST", f"/pulls/{pull}/reviews", {"event": "COMMENT", "comments": remarks})
        self.github.repositories[self.repository].issues[pull].reviews[0][1][1]["line"] = None
        self.proxy.refuses = lambda _: False
        told = last_message(model.wait_requests(2))
        quoted = "".join(f"> +line {line}\n" for line in range(3, 9))
        self.assertIn(f"ann remarked on cart.py, lines 3 to 8:\n{quoted}{suggestion}", told)
        self.assertIn("ann remarked on old.py, line 5:\n", told)
        self.assertIn("ann remarked on all.py:\n", told)

    def test_the_slow_reviews_of_one_pull_request_delay_no_other(self):
        _, _, slow, _ = self.proposed()
        number = self.ann.open()
        self.forge.commit(self.repository, branch_of(number), "other.py")
        pull = self.bot.api("POST", "/pulls", {"head": branch_of(number), "base": "main", "title": "Other"})["number"]
        self.ann.label(number)
        self.shown(number)
        self.outlast_changes()
        gate, reached = self.gate(), self.gate()
        self.proxy.refuses = lambda request: f"/{slow}/reviews" in request.path and (reached.set() or not gate.wait())
        wait_until("the request waits", reached.is_set)
        self.ann.review(pull, "REQUEST_CHANGES")
        self.shown(pull)
        self.assertEqual(self.troubles(), "")
        gate.set()

    def test_a_new_poller_finds_such_a_review_too(self):
        _, _, pull, _ = self.proposed()
        self.outlast_changes()
        self.proxy.refuses = lambda _: True
        self.wait_trouble("503")
        self.coder(channels=[])
        self.wait_healthy()
        self.proxy.refuses = lambda _: False
        self.ann.review(pull, "REQUEST_CHANGES")
        self.coder()
        self.shown(pull)

    def test_copilots_remarks_count_as_its_review_does(self):
        model, _, pull, _ = self.proposed(config={"users": ["ann", COPILOT]})
        self.github.repositories[self.repository].writers.add(COPILOT)
        self.forge.users[COPILOT] = User(self.github.url, COPILOT, "", self.github.token(COPILOT), API)
        Person(self.forge, COPILOT, self.repository).review(pull, "COMMENT", "One finding.", {"cart.py": "Round it."})
        told = last_message(model.wait_requests(2))
        self.assertRegex(told, r"(?s)One finding\..* remarked on cart.py, line 1:.*Round it\.$")


if __name__ == "__main__":
    unittest.main()
