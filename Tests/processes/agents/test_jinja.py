"""A template, a condition or a schema is obeyed or refused. `TEMPLATE_SEEDS=FIRST:COUNT` chooses other seeds."""

import itertools
import json
import os
import random
import re
import unittest
from pathlib import Path
from typing import Any

import yaml

from agent_support import NUMBERS, AgentCase
from jinja_oracle import TOLERATED, rendered
from jinja_sources import FORMS, TEXTS, UNPRINTABLE, VARIABLES, Sources

FIRST_SEED, SEEDS = map(int, os.environ.get("TEMPLATE_SEEDS", "0:1").split(":"))
# What a template may refuse although Jinja has a result.
REFUSALS = re.compile(
    r"a number is (too large|not finite)|cannot apply '\*' to (array and \w+|\w+ and array)|cannot apply '%' to string"
    r"|is not an integer of 64 bits|is of another type than|takes a precision from|appears twice in JSON|'map' takes"
    r"|cannot be a key|(integer|number|boolean) has no items|cannot slice (integer|number|boolean|object)"
    r"|exceeds 1 MiB|too many steps|a range has more than"
)


class FlowCase(AgentCase):
    def define(self, status: int = 200, **spec: Any) -> Any:
        """The name of a new flow, or the error."""
        name = f"flow_{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": spec}
        answer = self.request("POST", "/v1/definitions", document, status=status)
        return name if status == 200 else answer["error"]

    def evaluate(self, sources: list[str], variables: dict[str, Any]) -> list[Any]:
        """The value of each expression or template, or {"refused": MESSAGE}."""
        parts = [{"try": {"map": source}, "recover": "{refused: message}"} for source in sources]
        flow = self.define(flow={"all": [{"all": parts[start : start + 100]} for start in range(0, len(parts), 100)]})
        return [value for group in self.ask(flow, variables)["output"] for value in group]

    def differences(self, sources: list[str]) -> list[str]:
        variables, found = {**VARIABLES, "x": "given"}, []
        # A definition has at most 64 KiB.
        batches = [self.evaluate(sources[start : start + 300], variables) for start in range(0, len(sources), 300)]
        for source, ours in zip(sources, itertools.chain(*batches), strict=True):
            theirs = rendered(source, variables)
            if isinstance(ours, dict):
                agrees = isinstance(theirs, Exception) or REFUSALS.search(ours["refused"].split(", in: ")[0])
            else:
                agrees = TOLERATED.search(str(theirs)) if isinstance(theirs, Exception) else ours == theirs
            if not agrees:
                found.append(f"{source!r} gives {ours!r:.200}, and in Jinja {theirs!r:.200}")
        return found


class Templates(FlowCase):
    def test_generated_templates_render_as_in_jinja_or_are_refused(self) -> None:
        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS):
            found = self.differences(list(Sources(seed).generate(3000)))
            self.assertFalse(found, f"seed {seed}:\n" + "\n".join(sorted(found, key=len)[:30]))

    def test_the_generator_knows_all_that_the_manual_lists(self) -> None:
        manual = (Path(__file__).parents[3] / "docs/reference/agent-definition.md").read_text()
        rows = re.findall(r"^\| (?:filters|tests|methods) \|(.*)", manual, re.MULTILINE)
        self.assertEqual(len(rows), 3)
        self.assertLessEqual(set(re.findall(r"`(\w+)", "".join(rows))), set(re.findall(r"\w+", str(FORMS))))

    def test_what_the_generator_leaves_out(self) -> None:
        cases = {
            "{{ whole }} {{ whole * 2 }} {{ range(whole) }}": "2.0 4 [0, 1]",
            r"{{ ['a\u00a0b', '\ud83d\udc4d', 'C:\users'] }}": "['a\u00a0b', '👍', 'C:\\\\users']",
            "{{ order.items }} {{ none | length }} {{ none in 'a' }} {{ [[1], [1]] | unique }}": "3 0 False [[1]]",
            "[missing, (1, 2), {404: 1}]": [None, [1, 2], {"404": 1}],
        }
        self.assertEqual(self.evaluate(list(cases), {"whole": 2.0, "order": {"items": 3}}), list(cases.values()))
        self.assertIn("in place of", self.evaluate([r"'\N{BULLET}'"], {})[0]["refused"])
        self.assertIn("unexpected argument", self.define(400, flow={"map": "a | map('default', 'x')"})["message"])

    def test_a_mapping_leaves_an_expression_sorted_as_the_digests_of_open_runs_have_it(self) -> None:
        flow = self.define(flow={"steps": [{"map": "{b: {d: 1, c: 2}, a: input}"}, {"map": "{{ input }}"}]})
        self.assertEqual(self.ask(flow, {"z": 1, "y": 2})["output"], "{'a': {'z': 1, 'y': 2}, 'b': {'c': 2, 'd': 1}}")

    def test_of_a_repeated_key_the_last_counts(self) -> None:
        body = '{"input": 0, "input": {"amount": 120, "amount": 12}}'
        path = f"/v1/agents/{self.define(flow={'map': 'amount'})}/run"
        self.assertEqual(self.node.request("POST", path, body, {"Content-Type": "application/json"}).json["output"], 12)

    def test_yaml_reads_back_as_the_same_value(self) -> None:
        chance, pieces = random.Random(0), [*"\n\n\n \t:#-'\"|a1", "no", "\u0301", "\r", "---"]
        texts = TEXTS + UNPRINTABLE + ["".join(chance.choices(pieces, k=chance.randint(1, 5))) for _ in range(400)]
        value = [VARIABLES, texts, {text: [{"a": text}] for text in texts}, 1e300]
        run = self.ask(self.define(flow={"map": "input"}), value)["id"]
        self.assertEqual(yaml.safe_load(self.node.command("runs", "show", run, "-o", "yaml").stdout)["output"], value)

    def check_schemas(self, cases: list[tuple[dict[str, Any], list[Any], list[Any]]]) -> None:
        """Each case has a schema, values that fit it and values that do not."""
        flow = self.define(
            input_schema={"type": "object", "properties": {str(index): case[0] for index, case in enumerate(cases)}},
            flow={"map": "1"},
        )
        for index, (schema, good, bad) in enumerate(cases):
            for status, values in (200, good), (400, bad):
                for value in values:
                    with self.subTest(schema=schema, value=value):
                        self.post_run(flow, {"input": {str(index): value}}, status=status)

    def test_a_pattern_decides_as_in_ecmascript(self) -> None:
        cases = [
            (r"^\p{Letter}\p{gc=Decimal_Number}\P{Lu}[\p{Script=Greek}]$", ["ë٤aβ"], ["ë٤Aβ", "1٤aβ"]),
            (r"^[^]$|a[]", ["\n"], ["ab"]),
            (r"^\u{1F600}[\ud83d\udc4d-\u{1F44F}]\u{2e}\u0041$", ["😀👎.A"], ["😀👎xA"]),
            (r"^\S[\S]\s[^\S\n]$", ["a👍\u00a0\ufeff", "\x85a \t"], ["\u00a0a  ", "a\u3000  ", "aa \n"]),
            (r"^[\w-\.]+@[+-\d][a-c-]$", ["a-b.c@-b", "a@1-"], ["a/b@1a", "a@,a", "a@1d"]),
            (r"^.[.]\v$", ["👍.\v"], ["\r.\v", "\u2028.\v", "aa\v", "a.\n"]),
            # These are errors in ECMAScript, and keep the meaning that they have in Perl.
            (r"(?is)^\[[^]]*\].[[:digit:]x]$", ["[a]\nX"], ["[]]]\n1"]),
        ]
        self.check_schemas([({"pattern": pattern}, good, bad) for pattern, good, bad in cases])

    def test_numbers_and_texts_are_compared_exactly(self) -> None:
        self.check_schemas(
            [
                ({"maximum": 2**53}, [2**53, 2.0**53], [2**53 + 1]),
                ({"exclusiveMaximum": 2**63}, [2**63 - 1], [2**63]),
                ({"minimum": -(10**40)}, [-(10**40)], [-(10**40) - 1]),
                ({"exclusiveMinimum": 2.0**64}, [2**64 + 1], [2**64]),
                ({"multipleOf": 2}, [2**64], [2**64 + 1]),
                ({"enum": ["ö"]}, ["ö"], ["o\u0308"]),
                ({"uniqueItems": True}, [["ö", "o\u0308"]], [["ö", "ö"]]),
            ]
        )

    def test_a_rule_without_effect_is_refused(self) -> None:
        for schema, words in (
            ({"quantity": {"type": "integer", "max": 5}}, "quantity.max is not a keyword"),
            ({"type": "array", "items": {"anyOf": [{"regex": "a"}]}}, "write pattern"),
            ({"type": "string", "$schema": "https://example.com/own"}, "unknown dialect"),
            ({"items": {"type": "integer"}}, "may be a schema"),
            ({"not": {"type": "null"}}, "may be a schema"),
        ):
            self.assertIn(words, json.dumps(self.define(400, input_schema=schema, flow={"map": "1"})))
        question = {"ask": "How many?", "schema": {"type": "integer", "min": 1}}
        self.assertIn("is not a keyword", self.define(400, flow=question)["message"])
        for schema in (
            {"items": {"type": "array"}},
            {"items": {"type": "integer", "required": False}},
            {"max": {"type": "string", "deprecated": True, "$comment": "", "x-own": 1}},
        ):
            self.define(input_schema=schema, flow={"map": "1"})

    def test_an_evaluation_finds_a_part_of_a_character_and_refuses_a_rule_without_effect(self) -> None:
        flow, file = self.define(flow={"map": "input"}), Path(self.mesh.folder) / "cases.jsonl"
        file.write_text(json.dumps({"input": "बिलों 👍🏽 o\u0308", "expect": {"contains": ["बिल", "👍", "ö"]}}))
        self.succeed(self.node.command("eval", flow, str(file)))
        file.write_text(json.dumps({"input": "9", "expect": {"schema": {"max": 5}}}))
        self.assertIn("max is not a keyword", self.node.command("eval", flow, str(file)).stderr)


class PlantedBug(FlowCase):
    def test_the_comparison_finds_it(self) -> None:
        if b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        self.node.environment["MESHLOCAL_PLANTED"] = "search_by_characters"
        self.mesh.restart([self.node])
        self.assertTrue(self.differences([each for each in Sources(0).generate(3000) if " in t" in each]))


if __name__ == "__main__":
    unittest.main()
