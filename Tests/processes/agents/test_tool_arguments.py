"""Arguments that a model has quoted as JSON, and strict tools.

ARGUMENT_SEEDS=FIRST:COUNT tries other schemas and values. A failure prints its seed.
"""

import json
import random
import unittest
from typing import Any

import jsonschema

from agent_support import webhook_tool
from memory_support import MemoryCase, seeds
from provider_replies import chat, claude, responses, stream
from scripted import Call, Status, echo
from sdk_support import start_worker

Schema = dict[str, Any]
INTEGER, TEXT = {"type": "integer"}, {"type": "string"}
SCALARS: list[tuple[Schema, list[Any]]] = [
    (INTEGER, [0, -7, 2**53 + 1]),
    ({"type": "number"}, [1.5, 3, -2e-7]),
    ({"type": "boolean"}, [True, False]),
    ({"enum": [1, 2]}, [1, 2]),
    ({"type": ["integer", "null"]}, [4, None]),
]
TEXTS = ["7", "true", "null", "[1]", '{"a": 1}', '"7"', " 7", "007", "é"]
TAKING_TEXT: list[Schema] = [
    TEXT,
    {},
    {"type": ["integer", "string"]},
    {"enum": [7, *TEXTS]},
    {"anyOf": [INTEGER, TEXT]},
]
WORKER = """
from meshnode import Context, Mesh

mesh = Mesh()

def tag(labels: list[int], note: str, limit: int = 5) -> str:
    return repr((labels, note, limit))

@mesh.agent
async def own(model: str, ctx: Context) -> str:
    return await ctx.chat(model, "Go", tools=[tag], strict_tools=True)

@mesh.agent
async def borrowing(model: str, ctx: Context) -> str:
    return await ctx.chat(model, "Go", tools_of=model)
"""


def of(**properties: Schema) -> Schema:
    return {"type": "object", "properties": properties}


def tool(name: str, parameters: Schema, **fields: Any) -> Schema:
    return {"name": name, "type": "client", "description": "Notes.", "parameters": parameters, **fields}


class Example:
    """A schema, arguments as a model might write them, and those that the tool must get."""

    def __init__(self, draw: random.Random) -> None:
        self.draw, self.definitions, self.is_valid = draw, {}, True
        schema, self.written, self.expected = self.members(depth=0)
        self.schema = {**schema, "$defs": self.definitions}

    def members(self, depth: int) -> tuple[Schema, Any, Any]:
        parts = {name: self.value(depth + 1) for name in "abcd"[: self.draw.randint(1, 4)]}
        schemas, written, expected = ({name: part[index] for name, part in parts.items()} for index in range(3))
        schema = of(**schemas)
        if depth and self.draw.random() < 0.3:
            schema["additionalProperties"], written["more"], expected["more"] = self.value(depth + 1)
        elif self.draw.random() < 0.3:
            written["unknown"] = expected["unknown"] = self.draw.choice(TEXTS)
        return schema, written, expected

    def value(self, depth: int) -> tuple[Schema, Any, Any]:
        draw = self.draw
        kind = draw.choice(["scalar", "scalar", "text", *(["list", "tuple", "object"] if depth < 4 else [])])
        if kind == "text":
            text = draw.choice(TEXTS)
            return self.wrapped(draw.choice(TAKING_TEXT)), text, text
        if kind == "scalar":
            schema, values = draw.choice(SCALARS)
            written = expected = draw.choice(values)
        elif kind == "list":
            items, written, expected = self.value(depth + 1)
            schema, written, expected = {"type": "array", "items": items}, [written] * 2, [expected] * 2
        elif kind == "tuple":
            schemas, written, expected = map(list, zip(*(self.value(depth + 1) for _ in range(3)), strict=True))
            schema = {"type": "array", "prefixItems": schemas[:2], "items": schemas[2]}
        else:
            schema, written, expected = self.members(depth)
        chance = draw.random()
        if chance < 0.04:
            # Neither is JSON of the right type.
            self.is_valid, written = False, draw.choice(["[1,", "seven", "", "[]" if kind == "scalar" else "7"])
            return self.wrapped(schema), written, written
        if chance < 0.14:
            text = json.dumps(written)
            return {"anyOf": [schema, TEXT]}, text, text
        return self.wrapped(schema), json.dumps(written) if chance < 0.6 else written, expected

    def wrapped(self, schema: Schema) -> Schema:
        if self.draw.random() < 0.2:
            self.definitions[name := f"d{len(self.definitions)}"] = schema
            schema = {"$ref": f"#/$defs/{name}"}
        return {"anyOf": [schema, {"type": "null"}]} if self.draw.random() < 0.2 else schema


class ToolArguments(MemoryCase):
    def converted(self, calls: list[tuple[Schema, Any]], **fields: Any) -> list[Any]:
        """The arguments as the conversation has them after one reply with these calls."""
        model = self.model([Call(f"t{index}", written) for index, (_, written) in enumerate(calls)], ["Done."])
        self.ask(self.agent(model, tools=[tool(f"t{i}", schema, **fields) for i, (schema, _) in enumerate(calls)]))
        [made] = [each["tool_calls"] for each in model.requests[1].body["messages"] if each["role"] == "assistant"]
        return [json.loads(each["function"]["arguments"]) for each in made]

    def test_generated_arguments_are_converted_exactly_where_their_schema_demands(self) -> None:
        for seed in seeds("ARGUMENT_SEEDS", 3):
            draw = random.Random(seed)
            examples = [Example(draw) for _ in range(25)]
            results = self.converted([(each.schema, each.written) for each in examples])
            for example, result in zip(examples, results, strict=True):
                note = f"ARGUMENT_SEEDS={seed}:1 {json.dumps(example.schema)} {json.dumps(example.written)}"
                validator = jsonschema.Draft202012Validator(example.schema)
                self.assertTrue(validator.is_valid(example.expected) or not example.is_valid, note)
                # As text, since Python takes true for 1.
                self.assertEqual(*(json.dumps(each, sort_keys=True) for each in (result, example.expected)), note)

    def test_valid_arguments_are_never_changed(self) -> None:
        by_pattern = {"type": "object", "patternProperties": {"^s_": TEXT}, "additionalProperties": INTEGER}
        cases = [
            (by_pattern, {"s_a": "7"}),
            ({"anyOf": [{"type": "array"}, {"type": "array", "items": INTEGER}]}, ["7"]),
            ({"anyOf": [{"type": "object"}, of(n=INTEGER)]}, {"n": "7"}),
            ({"anyOf": [of(n=TEXT), of(n=INTEGER)]}, {"n": "7"}),
            ({"anyOf": [{"const": "7"}, INTEGER]}, "7"),
            ({"minimum": 1}, "7"),
        ]
        calls = [(of(value=schema), {"value": value}) for schema, value in cases]
        for schema, written in calls:
            jsonschema.validate(written, schema)
        self.assertEqual(self.converted(calls), [written for _, written in calls])

    def test_a_tool_gets_the_converted_values_and_the_model_hears_of_the_others(self) -> None:
        server = self.webhook(["Found."])
        agent = self.agent_with(webhook_tool(server))
        self.assertEqual(self.use(agent, "lookup", order="12"), "Found.")
        for wrong in "12.5", "twelve", "[12]":
            self.assertIn("/order", self.use(agent, "lookup", order=wrong))
        self.assertEqual([each.body for each in server.requests], [{"order": 12}])

    def test_a_clients_own_tool_gets_them_too(self) -> None:
        function = {"name": "tag", "parameters": of(n=INTEGER, note=TEXT)}
        body = {"model": self.agent(self.model([Call("tag", {"n": "7", "note": "7"})]))}
        body |= {"messages": [{"role": "user", "content": "Go"}], "tools": [{"type": "function", "function": function}]}
        [call] = self.request("POST", "/v1/chat/completions", body)["choices"][0]["message"]["tool_calls"]
        self.assertEqual(json.loads(call["function"]["arguments"]), {"n": 7, "note": "7"})

    def test_a_strict_tool_has_a_closed_schema_with_every_provider(self) -> None:
        given = {**of(order=INTEGER, lines={"type": "array", "items": of(note=TEXT)}), "required": ["order"]}

        def closed(**properties: Schema) -> Schema:
            return {**of(**properties), "required": list(properties), "additionalProperties": False}

        def optional(schema: Schema) -> Schema:
            return {"anyOf": [schema, {"type": "null"}]}

        sent = closed(order=INTEGER, lines=optional({"type": "array", "items": closed(note=optional(TEXT))}))
        for provider, reply in {"openai": chat, "openai_responses": responses, "anthropic": claude}.items():
            with self.subTest(provider):
                model, tools = (
                    self.model(stream(reply("Hi."))),
                    [tool("exact", given, strict=True), tool("loose", given)],
                )
                self.ask(self.agent(model, primary={"provider": provider}, tools=tools))
                offered = [each.get("function", each) for each in model.requests[0].body["tools"]]
                shown = [
                    (each.get("strict", False), each.get("parameters") or each["input_schema"]) for each in offered
                ]
                self.assertEqual(shown, [(True, sent), (False, given)])

    def offered_as_strict(self, provider: str, schemas: list[Schema]) -> tuple[list[Schema | None], str]:
        """What the provider gets of each schema as a required argument, or None without `strict`; and the warnings."""
        definitions = {"text": TEXT, "tree": of(children={"type": "array", "items": {"$ref": "#/$defs/tree"}})}
        tools = []
        for number, schema in enumerate(schemas):
            used = {name: each for name, each in definitions.items() if name in schema.get("$ref", "")}
            tools.append(tool(f"t{number}", {**of(a=schema), "required": ["a"], "$defs": used}, strict=True))
        model = self.model(
            stream({"openai": chat, "openai_responses": responses, "anthropic": claude}[provider]("Hi."))
        )
        run = self.ask(self.agent(model, primary={"provider": provider}, tools=tools))
        offered = [each.get("function", each) for each in model.requests[0].body["tools"]]
        sent = [(each.get("parameters") or each["input_schema"]) if each.get("strict") else None for each in offered]
        return [each and each["properties"]["a"] for each in sent], str(run["steps"])

    def test_a_strict_schema_has_only_what_its_provider_takes(self) -> None:
        def noted(schema: Schema, **moved: Any) -> Schema:
            return {**schema, "description": "It must also fit: " + json.dumps(moved, separators=(",", ":"))}

        texts, bounded = {"type": "array", "items": TEXT}, {**INTEGER, "minimum": 1}
        described, tree = {"$ref": "#/$defs/text", "description": "A text."}, {"$ref": "#/$defs/tree"}
        # A schema, and what Anthropic and OpenAI get of it.
        table: list[tuple[Schema, Schema | None, Schema | None]] = [
            (bounded, noted(INTEGER, minimum=1), bounded),
            ({**TEXT, "maxLength": 3}, noted(TEXT, maxLength=3), {**TEXT, "maxLength": 3}),
            ({**texts, "minItems": 2}, noted(texts, minItems=2), {**texts, "minItems": 2}),
            ({**TEXT, "format": "uri"}, {**TEXT, "format": "uri"}, noted(TEXT, format="uri")),
            ({"oneOf": [bounded, TEXT]}, {"anyOf": [noted(INTEGER, minimum=1), TEXT]}, {"anyOf": [bounded, TEXT]}),
            (described, described, {"description": "A text.", "anyOf": [{"$ref": "#/$defs/text"}]}),
            (tree, None, tree),
        ]
        named = {**of(minimum=INTEGER), "required": ["minimum"], "additionalProperties": False}
        for schema, sent in [
            (named, named),
            ({**texts, "minItems": 1}, {**texts, "minItems": 1}),
            ({**texts, "uniqueItems": True}, noted(texts, uniqueItems=True)),
            ({**TEXT, "pattern": "^(?!x)"}, noted(TEXT, pattern="^(?!x)")),
            ({**TEXT, "oneOf": [{"maxLength": 1}]}, noted(TEXT, oneOf=[{"maxLength": 1}])),
            ({"allOf": [TEXT]}, {"anyOf": [TEXT]}),
            ({}, None),
            ({"type": "object"}, None),
            ({"type": "object", "additionalProperties": TEXT}, None),
            ({"type": "array", "prefixItems": [TEXT]}, None),
            ({"allOf": [of(b=TEXT), of(c=TEXT)]}, None),
        ]:
            table.append((schema, sent, sent))
        for provider, column in {"anthropic": 1, "openai": 2, "openai_responses": 2}.items():
            offered, steps = self.offered_as_strict(provider, [row[0] for row in table])
            for row, sent in zip(table, offered, strict=True):
                self.assertEqual(sent, row[column], provider)
            self.assertIn("without strict, since that mode cannot describe an object with arbitrary keys", steps)

    def test_a_refused_strict_mode_is_left_and_the_node_still_checks(self) -> None:
        message = "The compiled grammar is too large, which would cause performance issues."
        refusal = Status(400, {"type": "error", "error": {"type": "invalid_request_error", "message": message}})
        model, server = self.model([refusal], [Call("lookup", {"n": 0})], echo), self.webhook(["Found."])
        exact = webhook_tool(server, parameters=of(n={**INTEGER, "minimum": 1}), strict=True)
        run = self.ask(self.agent(model, tools=[exact]))
        self.assertEqual(
            [each.body["tools"][0]["function"].get("strict") for each in model.requests], [True, None, True]
        )
        self.assertIn("without strict, since it has refused that mode", str(run["steps"]))
        self.assertIn("the arguments of lookup are invalid", run["output"])
        self.assertEqual(server.requests, [])

    def test_only_the_nulls_that_strict_mode_has_forced_are_removed(self) -> None:
        inner = {"type": "array", "items": of(note=TEXT)}
        schema = {**of(needed=INTEGER, spare=TEXT, nullable={"type": ["string", "null"]}, lines=inner)}
        schema["required"] = ["needed"]
        written = {"needed": None, "spare": None, "nullable": None, "lines": [{"note": None}]}
        self.assertEqual(self.converted([(schema, written)]), [written])
        self.assertEqual(
            self.converted([(schema, written)], strict=True), [{"needed": None, "nullable": None, "lines": [{}]}]
        )

    def test_a_workers_tools_are_converted_and_may_be_strict(self) -> None:
        (self.mesh.folder / "tagging.py").write_text(WORKER)
        start_worker(self.mesh, self.nodes, "tagging.py")
        model = self.model([Call("tag", {"labels": '["1", 2]', "note": "[3]", "limit": None})], echo)
        server = self.webhook(["Found."])
        lender = self.agent(model, tools=[webhook_tool(server, "exact", strict=True), webhook_tool(server, "loose")])
        self.assertEqual(self.ask("own", lender)["output"], "re: ([1, 2], '[3]', 5)")
        self.ask("borrowing", lender)
        for request, expected in ((0, {"tag": True}), (2, {"exact": True, "loose": None})):
            offered = [each["function"] for each in model.requests[request].body["tools"]]
            self.assertEqual({each["name"]: each.get("strict") for each in offered}, expected)


if __name__ == "__main__":
    unittest.main()
