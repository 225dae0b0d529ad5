"""Files, flags and requests as people and their tools write them."""

import gzip
import json
import re
import socket

from support import PATIENCE, ROOT, NodeCase, actor_yaml

LINES = '{"text": "Call me Ishmael"}\n{"text": "Some years agö"}\n'


class Files(NodeCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.node.command("apply", "-f", ROOT / "cluster/examples/wordcount/wordcount.yaml").check_returncode()

    def test_definitions_in_every_encoding_are_the_same(self):
        text = actor_yaml("saved")
        self.assertEqual(self.cli("apply", "-f", self.save("bom.yaml", "\ufeff" + text)), "saved created\n")
        windows = self.save("utf16.yaml", text.replace("\n", "\r\n").encode("utf-16"))
        self.assertEqual(self.cli("apply", "-f", windows), "saved unchanged\n")

    def test_a_configuration_may_have_a_byte_order_mark_or_be_utf16(self):
        for encoding in ("utf-8-sig", "utf-16"):
            file = self.save(
                "config.yaml", "name: node-a\nzone: eu-1\nmemory: 64Mi\nno-replicas: True\n".encode(encoding)
            )
            shown = self.succeed(self.mesh.command("config", "--config", file)).stdout
            for value in ("node-a", "eu-1", "64MiB"):
                self.assertIn(value, shown)

    def test_columns_stay_in_line_after_wide_characters(self):
        for key in "wide.abcd", "wide.漢字", "wide.👍ab":
            self.cli("kv", "put", key, "1")
        rows = self.cli("kv", "list", "--prefix", "wide.").splitlines()[1:]
        self.assertEqual((len(rows), len({re.search(" +", row)[0] for row in rows})), (3, 1))

    def test_two_files_are_both_applied(self):
        first, second = (self.save(f"{name}.yaml", actor_yaml(name)) for name in ("first", "second"))
        self.assertEqual(self.cli("apply", "-f", first, "-f", second), "first created\nsecond created\n")

    def test_json_with_an_escaped_emoji_reaches_the_program(self):
        program = "import json,os; print(json.dumps({'id': json.loads(input())['id'], 'reply': os.environ['HI']}))"
        handler = {"exec": {"command": ["python3", "-c", program], "environment": {"HI": "Hello 👋"}}}
        definition = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "emoji"}}
        definition["spec"] = {"path": "/emoji/{key}", "handler": handler}
        self.cli("apply", "-f", self.save("emoji.json", json.dumps(definition)))
        self.assertEqual(self.call("/emoji/a"), "Hello 👋")

    def test_a_placeholder_of_another_router_gets_a_warning(self):
        for segment, advice in ((":user", "{user}"), ("*", "{key}")):
            file = self.save("colon.yaml", actor_yaml("colon", path=f"/carts/{segment}"))
            self.assertIn(advice, self.succeed(self.node.command("apply", "-f", file)).stderr)

    def test_sizes_are_read_as_in_kubernetes(self):
        for index, (size, meaning) in enumerate((("24Ti", "24TiB"), ("24T", "24TB"))):
            text = actor_yaml(f"big{index}", spec_fields=f"  requires: memory.total >= {size}\n")
            self.cli("apply", "-f", self.save("big.yaml", text))
            self.assertIn(meaning, self.cli("explain", f"/big{index}/a"))
        file = self.save("big.yaml", actor_yaml("big", spec_fields="  requires: memory.total >= 24g\n"))
        self.refuse(self.node.command("apply", "-f", file), 1, "did you mean 'GiB'")

    def test_durations_and_cron_have_their_usual_spellings(self):
        self.cli("apply", "-f", self.save("slow.yaml", actor_yaml("slow", exec_fields=", timeout: 1h30m")))
        self.cli("schedule", "set", "s", "--to", "/meshnode/echo/a", "--every", "1h30m", "--ttl", "1.5s")
        schedule = self.call("/meshnode/schedule/s", {"read": True})["schedule"]
        self.assertEqual((schedule["every_ms"], schedule["expires_ms"]), (5_400_000, 1_500))
        self.cli("schedule", "set", "s", "--to", "/meshnode/echo/a", "--cron", "0 9 * * SAT-SUN")
        self.assertTrue(self.cli("logs", "--since", "1d"))

    def test_errors_replace_control_characters(self):
        file = self.save("escape.yaml", 'apiVersion: meshnode/v1\nkind: "A\\e[31mRED\\nsecond line"\n')
        for arguments in (("apply", "-f", file), ("config", "--name", "A\x1b[31mRED\nsecond line")):
            result = self.node.command(*arguments)
            self.assertNotEqual(result.returncode, 0)
            self.assertIn("A?[31mRED?second line", result.stderr)

    def test_a_variable_that_no_program_could_get_is_refused(self):
        file = self.save("digit.yaml", actor_yaml("digit", exec_fields=", environment: {1X: y}"))
        self.refuse(self.node.command("apply", "-f", file), 1, "must not begin with a digit")

    def test_lines_in_every_encoding_are_the_same_messages(self):
        files = [LINES.encode("utf-8-sig"), LINES.replace("\n", "\r\n").encode("utf-16"), LINES.replace("\n", "\r")]
        for index, content in enumerate(files):
            path = f"/text/wordcount/lines{index}"
            self.assertEqual(self.cli("send", path, "--lines", "--file", self.save("lines", content)), "2\n")
            self.assertEqual(self.call(path, {"text": ""})["total"], 6)

    def test_a_json_body_in_utf16_is_json(self):
        file = self.save("body.json", '{"text": "a b"}'.encode("utf-16"))
        self.assertEqual(json.loads(self.cli("call", "/text/wordcount/body", "--file", file))["total"], 2)

    def test_a_json_array_is_not_taken_for_lines(self):
        file = self.save("array.json", json.dumps([{"text": "a"}, {"text": "b"}], indent=2))
        self.refuse(self.node.command("send", "/text/wordcount/array", "--lines", "--file", file), 2, "JSON array")
        self.assertEqual(self.cli("send", "/meshnode/echo/a", "--lines", "-", input="[INFO] a\n[INFO] b\n"), "2\n")

    def test_a_line_that_is_not_json_among_json_lines_gets_a_warning(self):
        result = self.succeed(self.node.command("send", "/meshnode/echo/a", "--lines", "-", input='{}\n{"a":1,}\n'))
        self.assertIn("line 2 of standard input is not JSON", result.stderr)

    def test_pasted_text_gets_a_hint(self):
        text = actor_yaml("pasted")
        for pasted, hint in ((f"```yaml\n{text}```\n", "fence"), (text.replace("kind: ", "kind:\xa0"), "no-break")):
            self.refuse(self.node.command("apply", "-f", "-", input=pasted), 1, hint)


class Requests(NodeCase):
    def exchange(self, request):
        """Everything that the node sends until it closes the connection."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(20)
            connection.connect(str(self.node.data / "api.sock"))
            connection.sendall(request)
            return connection.makefile("rb").read()

    def test_a_compressed_body_is_refused(self):
        headers = {"Content-Encoding": "gzip", "Meshnode-Batch": "lines"}
        response = self.node.request("POST", "/v1/send/meshnode/echo/a", gzip.compress(b"a\nb\n"), headers)
        self.assertEqual((response.status, response.headers["Accept-Encoding"]), (415, "identity"))

    def test_a_character_set_as_content_encoding_is_ignored(self):
        response = self.node.request("POST", "/v1/send/meshnode/echo/a", "1", {"Content-Encoding": "UTF-8"})
        self.assertEqual(response.status, 202)

    def test_media_types_are_compared_whole_and_in_any_case(self):
        def send(kind, body, **headers):
            return self.node.request("POST", "/v1/send/meshnode/echo/a", body, {"Content-Type": kind, **headers})

        self.assertEqual(send("Application/JSON; charset=utf-8", "{").status, 400)
        for kind in ("application/jsonl", "application/jsonlines", "application/x-ndjson"):
            self.assertEqual(send(kind, "1\n2\n", **{"Meshnode-Batch": "lines"}).json["count"], 2)
            self.assertEqual(send(kind, "1\n{\n", **{"Meshnode-Batch": "lines"}).status, 400)

    def test_a_quoted_idempotency_key_is_the_bare_one(self):
        for key in ("k1", '"k1"'):
            response = self.node.request("POST", "/v1/call/meshnode/counter/k", '{"add":1}', {"Idempotency-Key": key})
            self.assertEqual(response.json, {"value": 1})

    def test_a_dot_segment_is_a_name_and_a_plus_in_a_query_is_a_space(self):
        self.assertEqual(self.node.request("POST", "/v1/send/meshnode/echo/..", "1").status, 202)
        self.assertIn("'a b+c'", self.node.request("GET", "/v1/logs?node=a+b%2Bc").json["error"]["message"])

    def test_the_connection_closes_when_the_request_asks_for_it(self):
        for head in (b"HTTP/1.0", b"HTTP/1.1\r\nHost: x\r\nConnection: Close"):
            response = self.exchange(b"GET /v1/settings " + head + b"\r\n\r\n")
            self.assertIn(b"connection: close", response.lower())
            self.assertEqual(json.loads(response.partition(b"\r\n\r\n")[2])["replicas"], 3)

    def test_a_stream_starts_with_its_position_and_has_no_chunks_in_http_1_0(self):
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as stream:
            connection.settimeout(PATIENCE)
            connection.connect(str(self.node.data / "api.sock"))
            connection.sendall(b"GET /v1/events?type=user HTTP/1.0\r\n\r\n")
            while stream.readline().strip():
                pass
            self.assertRegex(b"".join(stream.readline() for _ in range(4)), rb"^: connected\n\nid: \d+-\d+\n\n$")
