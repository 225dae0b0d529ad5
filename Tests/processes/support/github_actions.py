"""The workflows of the stand-in for GitHub, as its REST API and its runner's logs show them."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

Json = dict[str, Any]

# GitHub refuses a push that adds or changes a workflow, unless a branch already has the same file.
WORKFLOW_HOOK = """#!/bin/sh
git ls-tree -r "$3" .github/workflows/ 2>/dev/null | while read -r _ _ blob path; do
    git for-each-ref --format="%(refname):$path" refs/heads | git cat-file --batch-check | grep -q "^$blob" && continue
    echo "refusing to allow a Personal Access Token to create or update workflow" \\
        "\\`$path\\` without \\`workflow\\` scope"
    exit 1
done
"""
ERRORS = {"failure": "Process completed with exit code 1.", "cancelled": "The operation was canceled."}


@dataclass
class Job:
    """Its step `Run the tests` prints the output, and has the job's conclusion. A later step then fails too."""

    id: int
    name: str
    conclusion: str | None
    ended: str
    output: str

    @property
    def fields(self) -> Json:
        """Those that its check run has too, including the id."""
        status = "completed" if self.conclusion else "in_progress"
        fields = {"id": self.id, "name": self.name, "status": status, "conclusion": self.conclusion}
        return {**fields, "completed_at": self.ended if self.conclusion else None}

    @property
    def view(self) -> Json:
        ends = {"Set up job": "success", "Run the tests": self.conclusion, "Complete job": "success"}
        steps = [{"name": name, "conclusion": end, "completed_at": self.ended} for name, end in ends.items()]
        if self.conclusion in ERRORS:
            steps.insert(2, {"name": "Upload the report", "conclusion": "failure", "completed_at": self.later})
        return {**self.fields, "steps": steps}

    @property
    def later(self) -> str:
        return f"{datetime.fromisoformat(self.ended) + timedelta(seconds=5):%Y-%m-%dT%H:%M:%SZ}"

    @property
    def log(self) -> bytes:
        lines = [(self.ended, line) for line in ["Current runner version: '2.325.0'", *self.output.splitlines()]]
        if self.conclusion in ERRORS:
            lines += [(self.ended, f"##[error]{ERRORS[self.conclusion]}"), (self.later, "##[error]There is no report.")]
        lines += [(self.later, "[command]/usr/bin/git config --local --unset-all")] * 150
        return ("\ufeff" + "".join(f"{time[:-1]}.5612144Z {line}\n" for time, line in lines)).encode()


@dataclass
class WorkflowRun:
    id: int
    name: str
    commit: str
    # It keeps its id when it runs again.
    attempt: int = 1
    jobs: list[Job] = field(default_factory=list)

    @property
    def view(self) -> Json:
        ends = {job.conclusion for job in self.jobs}
        conclusion = next(each for each in (None, "failure", "cancelled", "success") if each in ends)
        status = "completed" if conclusion else "in_progress"
        fields = {"id": self.id, "name": self.name, "run_attempt": self.attempt}
        return {**fields, "status": status, "conclusion": conclusion}

    @property
    def check_runs(self) -> list[Json]:
        shared = {"app": {"slug": "github-actions"}, "check_suite": {"id": self.id}}
        return [{**job.fields, **shared, "output": {"title": None, "summary": None}} for job in self.jobs]
