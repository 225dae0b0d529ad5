"""Files that Astromesh and everything-is-an-actor write, and errors about files."""

import json
import re
import tempfile
from pathlib import Path
from subprocess import CompletedProcess

from agent_support import AgentCase
from scripted import echo

SWIFT_NAMES = re.compile(r"Cannot initialize|Swift\.|\bU?Int\d*\b|String value|DecodingError|Optional\(|Mesh[A-Z]")


def document(kind, name, version="meshnode/v1", **spec):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def typed(kind, **fields):
    return {"type": kind, **fields}


DOUBLE, INCREMENT, BROKEN, SMALL, TEXT = (
    typed("Agent", cls=name) for name in ("Twice", "Next", "Fail", "Small", "Text")
)


class ActorFlows(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        bodies = {"Twice": "input * 2", "Next": "input + 1", "Small": "input < 10", "Text": "'text'"}
        bodies |= {"Stop": "{'done': input}", "Pair": "[{'done': input[0]}, input[1]]"}
        flows = {name: {"map": body} for name, body in bodies.items()} | {"Fail": {"fail": "no"}}
        text = "\n---\n".join(json.dumps(document("Flow", name, flow=body)) for name, body in flows.items())
        assert cls.node.request("POST", "/v1/definitions", text).status == 200

    def output(self, flow, value, warning=None):
        [applied] = self.request("POST", "/v1/definitions", document("Flow", "f", flow=flow))["definitions"]
        warnings = " ".join(applied.get("warnings") or [])
        self.assertIn(warning, warnings) if warning else self.assertEqual(warnings, "")
        return self.post_run("f", {"input": value})["output"]

    def test_every_type_that_to_dict_writes(self):
        by_type = typed("Branch", source=INCREMENT, mapping={"int": DOUBLE, "str": TEXT})
        for flow, value, expected in [
            (typed("FlatMap", first=DOUBLE, next={**INCREMENT, "timeout": 60.0}), 3, 7),
            (typed("Zip", left=DOUBLE, right=INCREMENT), [3, 10], [6, 11]),
            (typed("Race", flows=[DOUBLE, DOUBLE]), 3, 6),
            (typed("Loop", body=typed("Agent", cls="Stop"), max_iter=2), 3, 3),
            (typed("LoopWithState", body=typed("Agent", cls="Pair"), max_iter=2), 3, 3),
            (by_type, 3, 8),
            (typed("RecoverWith", source=BROKEN, handler=TEXT), 3, "text"),
            (typed("FallbackTo", source=BROKEN, fallback=DOUBLE), 3, 6),
            ({"retry": typed("Broadcast", flows=[DOUBLE, INCREMENT])}, 3, [6, 4]),
        ]:
            with self.subTest(flow):
                self.assertEqual(self.output(flow, value), expected)

    def test_its_yaml_form_in_which_each_is_a_zip(self):
        guarded = {"guard": {"source": {"tap": {"source": {"agent": "Next"}, "side": "Text"}}, "check": "Small"}}
        pair = [{"agent": {"name": "Twice", "timeout": 5}}, guarded]
        self.assertEqual(self.output({"each": pair}, [3, 5]), [6, 6])
        self.assertEqual(self.output({"flow": "Name", "steps": [{"each": ["Twice", "Next"]}]}, [3, 10]), [6, 11])
        quorum = {"at_least": {"n": 1, "flows": ["Twice", "Fail"]}}
        self.assertEqual(self.output(quorum, 3)["succeeded"], [6])

    def test_our_each_keeps_its_meaning_and_says_so(self):
        self.assertEqual(self.output({"each": ["Twice", "Next"]}, [3, 10], warning="{zip: [...]}"), [7, 21])
        self.assertEqual(self.output({"each": {"steps": ["Twice", "Next"]}}, [3, 10]), [7, 21])

    def test_a_field_without_effect_is_named(self):
        for flow in [
            {**DOUBLE, "notify": "Text"},
            {"agent": {"name": "Twice"}, "notify": "Text"},
            {"flow": "Name", "steps": ["Twice"], "notify": "Text"},
            {"flow": "Name", "steps": [{"agent": "Twice", "notify": "Text"}]},
        ]:
            with self.subTest(flow):
                self.assertEqual(self.output(flow, 3, warning="notify is not supported"), 6)

    def test_mistakes_are_named(self):
        for body, message in [
            (document("Flow", "f", flow=typed("Flatmap")), "did you mean 'FlatMap'"),
            (document("Flow", "f", flow=typed("Zip", left=DOUBLE)), "right"),
            (DOUBLE, "below spec.flow"),
        ]:
            self.assertIn(message, json.dumps(self.request("POST", "/v1/definitions", body, status=400)))


class AstromeshFiles(AgentCase):
    def spec(self, model):
        primary = {"provider": "openai_compat", "endpoint": f"{model.url}/v1", "model": "m", "api_key_env": ""}
        return {
            "model": {"primary": primary},
            "tools": [{"name": "clock", "type": "internal"}, {"name": "crm", "type": "webhook"}],
            "guardrails": {
                "input": [{"type": "pii_detection", "entities": ["email", "phone_number", "credit_card"]}],
                "output": [{"type": "content_filter", "forbidden_keywords": ["poker"], "categories": ["harmful"]}],
            },
        }

    def test_a_whole_config_directory(self):
        model = self.model(echo)
        files = {
            "agents/hello.agent.yaml": document("Agent", "hello", "astromesh/v1", **self.spec(model)),
            "runtime.yaml": document("RuntimeConfig", "default", "astromesh/v1"),
            "providers.yaml": document("ProviderConfig", "default", "astromesh/v1"),
            "templates/hello.template.yaml": document("AgentTemplate", "hello", "astromesh/v1"),
            "channels.yaml": {"channels": {"whatsapp": {}}},
        }
        config = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, content in files.items():
            (config / name).parent.mkdir(exist_ok=True)
            (config / name).write_text(json.dumps(content))
        result = self.succeed(self.node.command("apply", "-f", config))
        self.assertEqual(result.stdout, "hello created\n")
        for warning in *(f"{name} is left out" for name in list(files)[1:]), "tools[1] is left out", "categories":
            self.assertIn(warning, result.stderr)
        said = self.ask("hello", "call 415-555-0132, card 4111 1111 1111 1111")["output"]
        self.assertEqual(said, "re: call [REDACTED_PHONE], card [REDACTED_CC]")

        self.refuse(self.node.command("apply", "-f", config / "runtime.yaml"), 1, "meshnode start")
        (config / "typo.yaml").write_text(json.dumps(document("Agnet", "other", "astromesh/v1")))
        self.refuse(self.node.command("apply", "-f", config), 1, "did you mean 'Agent'")

    def test_a_mistake_in_a_safety_setting_is_refused(self) -> None:
        refund = {"name": "refund", "type": "client", "require_approval": True}
        for spec, message in [
            ({"tools": [refund]}, "did you mean 'requires_approval'"),
            ({"rate": "slow"}, "spec.rate cannot take effect"),
        ]:
            agent = document("Agent", "careless", "astromesh/v1", model=self.spec(self.model(echo))["model"], **spec)
            self.assertIn(message, json.dumps(self.request("POST", "/v1/definitions", agent, status=400)))

    def apply_skills(self, skills: object, version: str = "astromesh/v1") -> CompletedProcess[str]:
        spec = {"model": self.spec(self.model(echo))["model"], "identity": {"description": "Helps."}, "skills": skills}
        file = Path(self.enterContext(tempfile.TemporaryDirectory())) / "listed.agent.yaml"
        file.write_text(json.dumps(document("Agent", "listed", version, **spec)))
        return self.node.command("apply", "-f", file)

    def test_a_list_of_skills_appears_on_the_card(self) -> None:
        status = {"id": "status", "name": "Status", "description": "Finds it.", "tags": ["orders"], "examples": ["7?"]}
        whole = {"id": "listed", "name": "listed", "description": "Helps.", "tags": ["agent"]}
        refunds = whole | {"id": "refunds", "name": "refunds"}
        for skills, shown, warning in [
            ([status, {"id": "refunds"}], [status, refunds], None),
            ([{"name": "refunds", "price": 3}], [refunds], "spec.skills[0].price is not supported"),
            (["refunds"], [refunds], None),
            ([], [whole], None),
            ([{"tags": ["orders"]}], [whole], "spec.skills[0] needs an id or a name"),
            ({"status": status}, [whole], "spec.skills must be a list"),
        ]:
            with self.subTest(skills):
                said = self.succeed(self.apply_skills(skills)).stderr
                self.assertIn(warning, said) if warning else self.assertEqual(said, "")
                self.assertEqual(self.get("/a2a/listed/.well-known/agent-card.json")["skills"], shown)
                self.assertEqual(self.ask("listed", "hello")["output"], "re: hello")
        self.succeed(self.apply_skills([status], "meshnode/v1"))
        self.refuse(self.apply_skills([{"tags": []}], "meshnode/v1"), 1, "spec.skills[0] needs an id or a name")

    def test_an_mcp_tool_without_a_server_is_left_out(self) -> None:
        tools = [{"name": kind, "type": kind} for kind in ("mcp_stdio", "mcp_sse", "mcp_http")]
        agent = document("Agent", "bare", "astromesh/v1", model=self.spec(self.model(echo))["model"], tools=tools)
        [applied] = self.request("POST", "/v1/definitions", agent)["definitions"]
        for index, field in enumerate(["command", "url", "url"]):
            self.assertIn(f"tools[{index}].{field} is missing, so", " ".join(applied["warnings"]))
        self.assertEqual(self.ask("bare", "hello")["output"], "re: hello")

    def test_no_error_about_any_field_shows_a_type_of_swift(self):
        spec = self.spec(self.model(echo))
        spec["model"]["primary"] |= {"capabilities": ["tools"], "parameters": {"max_tokens": 5, "temperature": 1}}
        spec |= {
            "tools": [{"name": "t", "type": "webhook", "url": "http://127.0.0.1:1/", "rate_limit": {"max_calls": 1}}]
        }
        spec |= {"guardrails": {"input": spec["guardrails"]["input"]}, "memory": {"conversational": {"max_turns": 2}}}

        def variants(value):
            yield from ("wrong", -(2**62), 2**70, [[]], {"a": 1})
            for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
                for variant in variants(value[key]):
                    changed = value.copy()
                    changed[key] = variant
                    yield changed

        statuses = set()
        for variant in variants(document("Agent", "a", **spec)):
            response = self.node.request("POST", "/v1/definitions?dry_run=true", json.dumps(variant))
            statuses.add(response.status)
            self.assertNotRegex(response.body.decode(), SWIFT_NAMES)
        self.assertEqual(statuses, {200, 400})
