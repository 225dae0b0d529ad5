"""`meshnode run --each`: what it reads and writes, whose rights it has, and what a retry runs."""

import csv
import io
import json
import unittest

from batch_support import BatchCase
from scripted import echo
from support import wait_until


class Batches(BatchCase):
    def test_formats_give_the_same_inputs(self):
        inputs = [{"order_id": "007", "price": 1234.5, "count": 2000, "paid": True}, {"order_id": "é", "price": -0.25}]
        for name, content in {
            "a.csv": '\ufefforder_id,price,count,paid\r\n007,"1,234.50",2000,TRUE\r\n,,,\r\né,-.25\r\n',
            "b.csv": "Orders;;;\nOrder ID;Price;Count;Paid;\n007;1.234,5;2.000;yes;\né;-0,25;;;\n",
            "c.jsonl": "\n\n".join(map(json.dumps, inputs)).encode("utf-16"),
            "d.yaml": "- {order_id: '007', price: 1234.5, count: 2000, paid: true}\n- order_id: é\n  price: -0.25\n",
        }.items():
            with self.subTest(name):
                self.assertEqual(self.column(self.each("order", name, content), "input"), inputs)

    def test_a_sheet_gives_the_same_rows_however_it_is_saved(self):
        texts = ["  if a:\r\n    b, c; d ", 'The 12" lid é', '"Best" pot']
        inputs = [{"order_id": text, "price": 1.5} for text in texts]

        def sheet(**dialect):
            saved = io.StringIO()
            csv.writer(saved, **dialect).writerows([["order_id", "price"], *([text, 1.5] for text in texts)])
            return saved.getvalue()

        first, *others = sheet(quoting=csv.QUOTE_ALL).split('"1.5"\r\n', 1)
        for name, content, *flags in [
            ("excel.csv", sheet(delimiter=";").encode("cp1252"), "--encoding", "windows-1252"),
            ("mac.csv", sheet(lineterminator="\r").encode("mac-roman"), "--encoding", "macintosh"),
            ("unicode.txt", sheet(delimiter="\t").encode("utf-16")),
            ("joined.csv", f'{first}" 1.5 "\n\ufeff"order_id","price"\n{others[0]}'),
            ("typed.csv", f'sep=|\r\norder_id | price\n "{texts[0]}" | 1.5\n\n{texts[1]}|1.5\n{texts[2]}|1.5'),
        ]:
            with self.subTest(name):
                self.assertEqual(self.column(self.each("order", name, content, *flags), "input"), inputs)

    def test_every_line_of_a_list_runs(self):
        lines = ["- Where is order #7?", '"Best pot, ever', "# 2", 'The 12"']
        self.assertEqual(self.column(self.each("same", "list.txt", "\r\n\r\n".join(lines)), "input"), lines)
        self.assertIn("line 1, 'Why?', is the header", self.each("same", "list.csv", "Why?\nHow?\n").stderr)

    def test_mistakes_start_nothing(self):
        before = self.get("/v1/runs?agent=order")
        for name, content, message in [
            ("a.csv", "order_id,price\na,1\nb,much\n", "line 3"),
            ("a.csv", "order_id;price\na;1.234\n", "may mean 1.234 or 1234"),
            ("a.csv", "order_id,price\na,1,5\n", "no column"),
            ("a.csv", "order_id,price\na,1\nTotal,1\n", "is a total"),
            ("a.csv", "order_id,price\n", "no inputs"),
            ("a.csv", "order_id,price\r\né,1\r\n".encode("cp1252"), "line 2 is not UTF-8"),
            ("a.csv", "order_id,price\na,1\n".encode("utf-16-le"), "--encoding"),
            ("a.tsv", 'price\torder_id\n1\t"Best pot\n2\tsmall\n3\tThe 12" lid\n', "line 2: a quoted cell"),
            ("a.tsv", 'price\torder_id\n1\t"Best pot\n2\tA lid of 12"\n', "line 2: a quoted cell"),
            ("a.tsv", 'order_id\n"Best pot\nA lid of 12"\n', "line 2: a quoted cell"),
            ("a.csv", 'price,order_id\r1,"Best pot\r2,The 12" lid\r', "line 2: a quoted cell"),
            ("a.csv", 'price,order_id\n1,"say \\"hi\\""\n', "line 2: a quoted cell"),
            ("a.csv", "Here it is:\n```csv\norder_id,price\na,1\n```\n", "line 2: this is a Markdown fence"),
            ("a.csv", "price,order_id\n1,a\n2\n", "line 3: the row ends before the column 'order_id'"),
            ("a.csv", ",order_id,price\n0,a,1\nurgent,b,2\n", "line 3: a cell has no column"),
            ("a.yaml", "---\norder_id: a\nprice: 1\n" * 300 + "---\nprice: 1\n", "line 902"),
        ]:
            result = self.each("order", name, content)
            self.assertEqual(result.returncode, 2, result.stderr)
            self.assertIn(message, result.stderr)
        self.assertIn("twice", self.each("order", "a.csv", "order_id,price\na,1\n", "--output", "a.csv").stderr)
        below_a_file = self.each("order", "a.csv", "order_id,price\na,1\n", "--output", "a.csv/b.csv")
        self.refuse(below_a_file, 2, "cannot write a.csv/b.csv")
        body = '{}\n{"input": {"order_id": "a", "price": 1}}\n{"input": {}}'
        self.assertIn("index 1", self.node.request("POST", "/v1/agents/order/batch", body).json["error"]["message"])
        self.assertEqual(self.get("/v1/runs?agent=order"), before)

    def test_one_column_keeps_its_commas_and_no_formula_is_written(self):
        self.succeed(self.each("same", "a.csv", "text\nHello, you\n=SUM(1, 2)\n", "--output", "out.csv"))
        with open(self.mesh.folder / "out.csv", encoding="utf-8-sig", newline="") as file:
            rows = [(row["index"], row["input"], row["output"]) for row in csv.DictReader(file)]
        self.assertEqual(rows, [("0", "Hello, you", "Hello, you"), ("1", "'=SUM(1, 2)", "'=SUM(1, 2)")])

    def test_fields_get_columns_and_watching_keeps_the_input_file(self):
        batch = self.each("anything", "f.jsonl", '{"a": 1}\n{"b": "=x"}\n', "--detach").stdout.strip()
        self.refuse(self.node.command("runs", "watch", batch, "--output", "f.jsonl"), 2, "has no results")
        for name in ("f.csv", "g.jsonl") * 2:
            self.succeed(self.node.command("runs", "watch", batch, "--output", name))
        with open(self.mesh.folder / "f.csv", encoding="utf-8-sig", newline="") as file:
            rows = [(row["input.a"], row["output.b"]) for row in csv.DictReader(file)]
        self.assertEqual(rows, [("1", ""), ("", "'=x")])

    def test_directory(self):
        for name, content in {"a.txt": "Hi", "b.pdf": b"%PDF-" + bytes(599_995), "c.md": "Ho", ".hidden": "x"}.items():
            self.write(f"letters/{name}", content)
        result = self.node.command("run", "same", "--each", "letters")
        self.assertEqual(self.column(result, "output"), ["Hi", "letters/b.pdf 600000", "Ho"])
        self.assertEqual(self.column(result, "file"), ["letters/a.txt", "letters/b.pdf", "letters/c.md"])

    def test_a_retry_runs_only_what_is_left(self):
        names = ["left.good", "left.bad", "left.slow", "left.late"]
        batch = self.succeed(
            self.each("flaky", "a.json", json.dumps(names), "--detach", "--concurrency", 1)
        ).stdout.strip()
        wait_until("the third row waits", lambda: "hold" in str(self.get(f"/v1/runs?parent={batch}")))
        self.assertEqual(self.cancel(batch)["rows"], 4)
        first = self.node.command("runs", "watch", batch)
        self.assertEqual(self.column(first, "status", 1), ["completed", "failed", "canceled", "canceled"])
        self.write("open")
        retry = self.retry(batch)
        self.assertEqual(self.wait_run(retry, "failed")["error"]["message"], "1 of 4 rows failed")
        self.write("left")
        self.retry(retry)
        last = self.node.command("runs", "watch", batch)
        self.assertEqual(self.column(last, "output"), names)
        self.assertEqual(self.column(last, "run")[0], self.column(first, "run", 1)[0])
        self.assertEqual(self.notes("left"), names)

    def test_a_named_row_is_the_only_one_that_repeats_a_once_step(self):
        names = ["paid.slow1", "paid.a", "paid.slow2", "paid.b"]
        batch = self.succeed(self.each("payer", "a.json", json.dumps(names), "--detach")).stdout.strip()
        wait_until("two rows are paid, and two hang", lambda: len(self.notes("paid")) == 4)
        wait_until("the batch knows", lambda: self.view(batch)["children"]["completed"] == 2)
        self.refuse(self.node.command("runs", "retry", batch, "--from", "row#0"), 1, "when it has ended")
        self.cancel(batch)
        self.write("bank")
        unknown = self.retry(batch)
        errors = self.column(self.node.command("runs", "watch", batch), "error", 1)
        self.assertEqual([error and error["code"] for error in errors], ["outcome_unknown", None] * 2)
        self.assertIn(f"runs retry {unknown} --execute row#0/pay#0", errors[0]["hint"])
        self.refuse(self.node.command("runs", "retry", batch, "--from", "row#0"), 1, f"already retried as {unknown}")

        self.refuse(self.node.command("runs", "retry", unknown, "--from", "row#0", "--from=row#2"), 2, "names one step")
        first = self.retry(unknown, "--from", "row#0")
        statuses = self.column(self.node.command("runs", "watch", batch), "status", 1)
        self.assertEqual(statuses, ["completed", "completed", "failed", "completed"])
        complete = self.retry(first, "--from", "row#2")
        keys = self.column(self.node.command("runs", "watch", batch), "output")
        fork = self.request("POST", f"/v1/runs/{complete}/retry", {"from": "row#1"}, status=202)
        self.assertEqual(fork["discards"], ["row#1", "row#1/pay#0"])
        again = self.column(self.node.command("runs", "watch", fork["id"]), "output")
        self.assertEqual([old == new for old, new in zip(keys, again, strict=True)], [True, False, True, True])
        self.assertEqual(self.notes("paid")[4:], ["paid.slow1", "paid.slow2", "paid.a"])

    def test_only_the_last_try_of_an_item_is_retried(self):
        for tag in ("tries", "serial"):
            run = self.ask("trying", [f"{tag}.a", f"{tag}.bad", f"{tag}.c"], "failed")["id"]
            self.write(tag)
            self.wait_run(self.retry(run))
            self.assertEqual(self.notes(tag)[6:], [f"{tag}.bad"])

    def test_the_callers_limits_hold(self):
        model = self.model(echo)
        agent = self.agent(model)

        def run(name, role="invoker", **limits):
            key = self.request("POST", "/v1/apikeys", {"name": name, "role": role, **limits}, status=201)["key"]
            flags = "--node", self.node.addresses["http"], "--token-file", self.write("key", key), "--concurrency", 1
            return self.each(agent, "a.json", '["a", "b", "c"]', *flags)

        self.assertIn("observer", run("reader", "observer").stderr)
        self.assertIn("there is no agent", run("team", namespace="other").stderr)
        self.assertEqual(self.column(run("poor", tokens_per_day=1), "status", 1), ["failed", "canceled", "canceled"])
        self.assertEqual(len(model.requests), 1)


if __name__ == "__main__":
    unittest.main()
