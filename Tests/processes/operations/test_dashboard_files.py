"""What a node serves for the dashboard. test_dashboard_smoke.py opens the pages in a browser."""

import http.client
import json
import re
from urllib.parse import urlsplit

from agent_support import AgentCase
from support import PATIENCE, ROOT

# isort: split
import agent_client

FILES = sorted((ROOT / "Sources/MeshGateway/Dashboard/Files").iterdir())
TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
TYPES |= {".yaml": "application/yaml"}
TEMPLATES = {f"/ui/template-{file.parent.name}-{file.name}": file for file in ROOT.glob("cluster/templates/*/*.yaml")}


class DashboardFiles(AgentCase):
    serves_tcp = True

    def fetch(self, path):
        """Without credentials."""
        connection = http.client.HTTPConnection(urlsplit(self.node.addresses["http"]).netloc, timeout=PATIENCE)
        self.addCleanup(connection.close)
        connection.request("GET", path)
        response = connection.getresponse()
        return response, response.read()

    def test_every_file_is_served_to_anyone_with_a_strict_policy(self):
        index = next(file for file in FILES if file.name == "index.html")
        served = {"/ui": index, "/ui/": index} | {f"/ui/{file.name}": file for file in FILES} | TEMPLATES
        for path, file in served.items():
            with self.subTest(path):
                response, body = self.fetch(path)
                self.assertEqual(response.status, 200)
                self.assertTrue(body == file.read_bytes(), f"the binary has another version of {file.name}")
                self.assertEqual(response.headers.get_content_type(), TYPES[file.suffix])
                self.assertEqual(response.headers["X-Content-Type-Options"], "nosniff")
                policy = dict(rule.split(" ", 1) for rule in response.headers["Content-Security-Policy"].split("; "))
                self.assertEqual(policy.pop("require-trusted-types-for"), "'script'")
                self.assertEqual((policy["default-src"], policy["frame-ancestors"]), ("'none'", "'none'"))
                self.assertEqual(policy.pop("img-src"), "'self' data:")
                self.assertEqual(set(policy.values()), {"'none'", "'self'"})

    def test_the_files_name_no_other_host_and_parse_no_html(self):
        for file in FILES:
            # The namespace of SVG, and the endpoint in the text of a new agent.
            text = file.read_text().replace("http://www.w3.org/2000/svg", "").replace("http://127.0.0.1:8080/v1", "")
            self.assertEqual(re.findall(r"https?://|(?:inner|outer|Adjacent)HTML", text), [], file.name)

    def test_nothing_else_is_served_without_credentials(self):
        self.assertEqual(self.fetch("/ui/missing.js")[0].status, 404)
        self.assertIn(self.fetch("/ui/app.js/more")[0].status, (401, 404))
        self.assertEqual(self.fetch("/v1/agents/any/graph")[0].status, 401)

    def test_a_flow_has_a_graph(self):
        agent = self.agent(self.model(["hi"]))
        flow = [{"branch_on": "input", "then": agent}, {"approval": "Go?"}]
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "f"}, "spec": {"flow": flow}}
        agent_client.apply(self.nodes, "f", json.dumps(document))
        graph = self.get("/v1/agents/f/graph")
        self.assertEqual(
            [(node["label"], node["step"]) for node in graph["nodes"]],
            [
                ("input", None),
                ("if input", None),
                (agent, {"name": agent}),
                ("ask Go?", {"kind": "question"}),
                ("output", None),
            ],
        )
        self.assertEqual(
            [(edge["from"], edge["to"], edge["label"]) for edge in graph["edges"]],
            [(0, 1, ""), (1, 2, "true"), (2, 3, ""), (1, 3, "false"), (3, 4, "")],
        )
        self.assertIn("no graph", self.get(f"/v1/agents/{agent}/graph", status=404)["error"]["message"])
        self.get("/v1/agents/missing/graph", status=404)
