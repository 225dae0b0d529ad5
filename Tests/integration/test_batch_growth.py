"""A large batch gives every row its result. Prints the time and the memory after each fifth; ROWS sets the size."""

import json
import os
import time

from engine_support import EngineCase
from scripted import echo
from support import PATIENCE, wait_until


class Growth(EngineCase):
    def test_every_row_has_its_result(self):
        rows, folder = int(os.environ.get("ROWS", 2_000)), self.mesh.folder
        model, patience = self.model(echo), PATIENCE + rows / 50
        (folder / "rows.jsonl").write_text("".join(f'"row {number}"\n' for number in range(rows)))
        arguments = ("run", self.agent(model), "--each", folder / "rows.jsonl", "--output", folder / "out.jsonl")
        batch, began = self.mesh.spawn(*arguments, node=self.node), time.monotonic()

        def report(what):
            print(f"{what} after {time.monotonic() - began:.1f} s, peak {self.node.mebibytes():.0f} MiB", flush=True)

        for count in (1, *range(rows // 5, rows + 1, rows // 5)):
            wait_until(f"{count} requests", lambda count=count: len(model.requests) >= count, patience, poll=0.1)
            report(f"{count} rows")
        self.assertEqual(batch.process.wait(patience), 0, batch.text())
        report("the results")
        results = [json.loads(line)["output"] for line in (folder / "out.jsonl").read_text().splitlines()]
        self.assertEqual(results, [f"re: row {number}" for number in range(rows)])
        self.assertEqual([run["rows"] for run in self.get("/v1/runs?parent=none")["runs"]], [rows])
        report("the list of top-level runs")
