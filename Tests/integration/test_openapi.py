"""The OpenAPI document against a running daemon, with requests that schemathesis generates."""

import json
import subprocess

from agent_support import AgentCase
from scripted import echo

# isort: split
import real_model

# Of the operations that are not GET or DELETE, only these are tried, so a new one is left out until it is listed. Left
# out for good are those that stop, drain or evict the node or change its settings, and those with which generated data
# could name an address or a program: applyDefinitions, registerWorkflow, executeTool, and the A2A operations
# that take a URL for push notifications. So is setSchedule, whose work would go on behind the other requests.
WRITES = [
    "runAgent",
    "cancelRun",
    "resumeRun",
    "retryRun",
    "signalRun",
    "cancelRuns",
    "retryRuns",
    "deleteRuns",
    "pinVersion",
    "createChatCompletion",
    "createEmbeddings",
    "createCompletion",
    "createMessage",
    "createTranscription",
    "runWorkflow",
    "resumeWorkflowRun",
    "approveWorkflowRun",
    "rejectWorkflowRun",
    "ingestDocument",
    "queryPipeline",
    "receiveChannel",
    "receiveWhatsApp",
    "putValue",
    "putArtifact",
    "publish",
    "sendMessage",
    "callActor",
    "replayDeadLetters",
    "purgeDeadLetters",
    "restartDefinition",
    "raiseEvent",
    "backUp",
    "installMeshKey",
    "useMeshKey",
    "cancelTask",
    "resubscribeToTask",
    "callMCP",
    "createAPIKey",
    "createBrowserToken",
    "updateAPIKey",
]
# Its stream does not end.
ENDLESS = ["subscribe"]
CHECKS = [
    "not_a_server_error",
    "status_code_conformance",
    "content_type_conformance",
    "response_schema_conformance",
    "response_headers_conformance",
    "ignored_auth",
]


class OpenAPI(AgentCase):
    serves_tcp = True

    @classmethod
    def setUpClass(cls):
        packages = "schemathesis==4.32.5", "openapi-spec-validator==0.9.0"
        cls.programs = real_model.python_with("schemathesis-4.32.5", *packages).parent
        super().setUpClass()

    def check(self, name, document, *arguments):
        path = self.mesh.folder / "openapi.json"
        path.write_text(json.dumps(document))
        command = [self.programs / name, *arguments, path]
        result = subprocess.run(command, cwd=self.mesh.folder, capture_output=True, text=True, timeout=1500)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout

    def fuzz(self, keeps, parameters, examples):
        """Tries the safe operations that `keeps` accepts. `parameters` replace generated values."""
        document, count = self.get("/openapi.json"), 0
        for item in document["paths"].values():
            for method in set(item) - {"parameters"}:
                name = item[method]["operationId"]
                if (method in ("get", "delete") or name in WRITES) and name not in ENDLESS and keeps(name):
                    count += 1
                else:
                    del item[method]
        values = "".join(
            f'"{name}" = {json.dumps(value)}\n' for name, value in {**parameters, "query.watch": "false"}.items()
        )
        # Without this header /v1/events is a stream that does not end.
        events = '[[operations]]\ninclude-operation-id = "getEvents"\nheaders = { Accept = "application/json" }\n'
        # The coverage phase would otherwise try the other methods of each path, including those that were left out.
        methods = "[phases.coverage]\nunexpected-methods = []\n"
        # These three are documented answers: a failed handler, missing replicas, and a deadline of a millisecond.
        statuses = '[checks.not_a_server_error]\nexpected-statuses = ["2xx", "3xx", "4xx", "502", "503", "504"]\n'
        (self.mesh.folder / "schemathesis.toml").write_text(f"[parameters]\n{values}{methods}{statuses}{events}")
        token = (self.node.data / "admin.token").read_text().strip()
        options = {
            "url": self.node.addresses["http"],
            "header": f"Authorization: Bearer {token}",
            "checks": ",".join(CHECKS),
            "phases": "coverage,fuzzing",
            "max-examples": examples,
            "seed": 1,
            "max-redirects": 0,
            "request-timeout": 60,
            "suppress-health-check": "all",
        }
        arguments = [f"--{name}={value}" for name, value in options.items()]
        self.assertIn(f"Tested: {count}", self.check("schemathesis", document, "run", *arguments))
        self.assertTrue(self.node.running)

    def test_the_document_is_valid_openapi(self):
        self.check("openapi-spec-validator", self.get("/openapi.json"))

    def test_generated_requests_get_documented_answers(self):
        self.fuzz(lambda name: True, {}, examples=20)

    def test_answers_about_things_that_exist_match_their_schemas(self):
        agent = self.agent(self.model(echo))
        run = self.ask(agent, session="ann")["id"]
        actor = "meshnode/counter/a"
        self.request("POST", f"/v1/call/{actor}", {"add": 1})
        self.request("PUT", f"/v1/kv/{actor}", 1)
        values = {"name": agent, "id": run, "session": "ann", "node": "alpha", "path": actor}
        parameters = {f"path.{name}": value for name, value in values.items()}
        parameters |= {"query.kind": "Agent", "body.model": agent}
        paths = self.get("/openapi.json")["paths"].values()
        deletions = {"deleteRuns", *(item["delete"]["operationId"] for item in paths if "delete" in item)}
        self.fuzz(lambda name: name not in deletions, parameters, examples=5)
