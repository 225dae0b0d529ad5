"""The routes, the queue and the aliases of served models. Requests enter at a node that has no replica."""

import base64
import hashlib
import json
import random
import sys
import time
import unittest
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from access_support import AccessCase
from agent_support import NUMBERS
from route_engine import AUDIO, MESSAGE_STREAM
from scripted import echo
from serving_support import ServingCase

from meshlocal import Response  # isort: skip

# The input and output tokens that the engine reports. It reports none for speech, and counting costs none.
TOKENS = {
    "/v1/chat/completions": (11, 7),
    "/v1/completions": (11, 7),
    "/v1/messages": (11, 7),
    "/v1/embeddings": (11, 0),
    "/v1/rerank": (11, 0),
    "/v1/audio/transcriptions": (11, 7),
    "/v1/audio/translations": (11, 7),
}
SPEECH, COUNTING = "/v1/audio/speech", "/v1/messages/count_tokens"
FORMS = ("/v1/audio/transcriptions", "/v1/audio/translations")
ROUTES = (*TOKENS, SPEECH, COUNTING)
FORM = {"Content-Type": 'multipart/form-data; boundary="cut"'}


def form(**fields: bytes) -> bytes:
    parts = (
        b'--cut\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n' % (name.encode(), value)
        for name, value in fields.items()
    )
    return b"".join(parts) + b"--cut--\r\n"


def body_for(path: str, model: str, text: Any = "hello", **fields: Any) -> bytes:
    if path in FORMS:
        return form(file=AUDIO, model=model.encode())
    request = {"model": model, "messages": [{"role": "user", "content": text}], "response_format": "wav", **fields}
    return json.dumps(request, indent=1).encode()


def events_of(response: Response) -> list[bytes]:
    """Without the node's comments, which keep a connection alive."""
    return [each + b"\n\n" for each in response.body.split(b"\n\n") if each and not each.startswith(b":")]


class Served(ServingCase, AccessCase):
    layout = (("alpha", 0), ("beta", 1))

    def setUp(self) -> None:
        super().setUp()
        self.url, self.caller = self.node.addresses["http"], self.key()
        self.name = f"model{next(NUMBERS)}"
        self.log, self.release = self.mesh.folder / f"{self.name}.log", self.mesh.folder / f"{self.name}.release"
        self.pool = self.enterContext(ThreadPoolExecutor(16))
        self.addCleanup(self.release.touch)

    def start_model(self, **spec: Any) -> None:
        command = [sys.executable, str(Path(__file__).with_name("route_engine.py")), "{port}", str(self.log)]
        self.deploy(self.name, command=command, gpu={"memory": "1GiB"}, **spec)
        self.assertEqual([replica["node"] for replica in self.wait_ready(self.name)], ["beta"])

    def post(
        self, path: str, key: str | None = None, status: int | None = 200, model: str | None = None, **fields: Any
    ) -> Response:
        body = body_for(path, model or self.name, **fields)
        return self.fetch(key or self.caller, "POST", path, body, status, headers=FORM if path in FORMS else {})

    def received(self) -> list[str]:
        return self.log.read_text().splitlines() if self.log.exists() else []

    def usage(self, key: str, requests: int) -> dict[str, Any]:
        """The key's only row, once it has so many requests."""

        def counted() -> Any:
            rows = self.get(f"/v1/usage?since=1h&key={self.name_of(key)}")["rows"]
            return sum(row["steps"] for row in rows) >= requests and rows

        (row,) = self.node.wait_until("the requests are counted", counted, poll=0.2)
        self.assertEqual(row["steps"], requests)
        return row

    # Routes

    def test_a_pipeline_reranks_with_a_served_model(self) -> None:
        self.start_model()
        docs, reranking = self.name, {"provider": "mesh", "model": self.name, "top_k": 1}
        self.apply_as(None, "RAGPipeline", docs, {"embeddings": self.embeddings(), "reranking": reranking})
        for source, text in ("a", "frogs"), ("b", "this engine prefers the longest text"):
            self.ingest(docs, source, text)
        self.assertEqual([each["source"] for each in self.search(docs, "frogs")], ["b"])

    def test_each_route_passes_unchanged_and_its_usage_is_counted(self) -> None:
        self.start_model()
        keys = {path: self.key() for path in (*TOKENS, COUNTING)}
        for path, key in keys.items():
            got = self.post(path, key).json["got"]
            self.assertEqual(
                (got["path"], got["sha256"]), (path, hashlib.sha256(body_for(path, self.name)).hexdigest())
            )
            self.assertEqual(got["type"], FORM["Content-Type"] if path in FORMS else "application/json")
            self.assertNotIn("authorization", got["headers"])
        self.post("/v1/rerank", keys[COUNTING])
        for path, tokens in {**TOKENS, COUNTING: TOKENS["/v1/rerank"]}.items():
            row = self.usage(keys[path], 1)
            self.assertEqual((row["tokens_in"], row["tokens_out"]), tokens, path)
            self.assertEqual((row["model"], row["agent"], row["unpriced"]), (self.name, "", True))
        self.assertRegex(self.succeed(self.node.command("cost", "--by", "model")).stdout, rf"{self.name} +8 +88 +35 ")

    def test_streams_pass_and_are_counted(self) -> None:
        self.start_model()
        self.assertEqual(events_of(self.post("/v1/messages", stream=True)), MESSAGE_STREAM)
        client = self.client.with_options(api_key=self.caller)
        chunks = client.completions.create(model=self.name, prompt="hello", stream=True)
        self.assertEqual([choice.text for chunk in chunks for choice in chunk.choices], ["Hi"])
        row = self.usage(self.caller, 2)
        self.assertEqual((row["tokens_in"], row["tokens_out"]), (22, 14))

    def test_a_large_photo_arrives(self) -> None:
        self.start_model()
        photo = "data:image/jpeg;base64," + base64.b64encode(random.Random(1).randbytes(3_000_000)).decode()
        content, path = [{"type": "image_url", "image_url": {"url": photo}}], "/v1/chat/completions"
        digest = hashlib.sha256(body_for(path, self.name, content)).hexdigest()
        self.assertEqual(self.post(path, text=content).json["got"]["sha256"], digest)
        too_large = {"Content-Length": str((32 << 20) + 1)}
        refusal = self.fetch(self.caller, "POST", "/v1/messages", b"", 413, headers=too_large).json
        self.assertEqual(refusal["error"]["type"], "request_too_large")

    def test_audio(self) -> None:
        self.start_model()
        audio, recording = self.client.audio, ("model", random.Random(2).randbytes(2_000_000))
        self.assertEqual(audio.transcriptions.create(model=self.name, file=recording).text, "Hi")
        self.assertEqual(audio.transcriptions.create(model=self.name, file=AUDIO, response_format="text"), "Grüße")
        speech = audio.speech.create(model=self.name, input="Hi", voice="any", response_format="wav")
        self.assertEqual((speech.content, speech.response.headers["Content-Type"]), (AUDIO, "audio/wav"))
        self.assertEqual(self.post(SPEECH, response_format="html").headers["Content-Type"], "application/octet-stream")
        self.assertEqual(self.usage(self.caller, 1)["tokens_out"], 0)

        # A file may look like a field.
        decoy = b'\r\nContent-Disposition: form-data; name="model"\r\n\r\nother\r\n'
        self.fetch(self.caller, "POST", FORMS[0], form(file=decoy, model=self.name.encode()), headers=FORM)
        for body in form(file=decoy), b"", b"--cut", form(model=b"x")[:40]:
            self.assertIn(b"no field 'model'", self.fetch(self.caller, "POST", FORMS[0], body, 400, headers=FORM).body)

    def test_anthropics_clients_get_their_own_keys_and_errors(self) -> None:
        self.start_model()
        path, headers = "/v1/messages", {"x-api-key": self.caller}
        got = self.fetch(None, "POST", f"{path}?beta=true", body_for(path, self.name), headers=headers).json["got"]
        self.assertNotIn("x-api-key", got["headers"])
        self.assertIn(self.name.encode(), self.fetch(None, "GET", "/v1/models", headers=headers).body)
        self.fetch(None, "GET", "/v1/runs", status=401, headers=headers)
        agent = f"agent{next(NUMBERS)}"
        self.apply_as(None, "Agent", agent, self.agent_spec(self.model(echo)))
        self.addCleanup(self.request, "DELETE", f"/v1/definitions/{agent}?kind=agent", status=204)
        for response, kind, words in [
            (self.post(path, "mnk_nobody_" + "0" * 64, 401), "authentication_error", "key"),
            (self.post(path, self.key("observer"), 403), "permission_error", "observer"),
            (self.post(path, status=404, model=self.name + "x"), "not_found_error", f"did you mean '{self.name}'"),
            (self.post(path, status=400, model=agent), "invalid_request_error", "name a served model"),
            (self.post(path, status=400, text="refuse"), "invalid_request_error", "the prompt is too long"),
        ]:
            self.assertEqual((response.json["type"], response.json["error"]["type"]), ("error", kind))
            self.assertIn(words, response.json["error"]["message"])
        first, last = events_of(self.post(path, text="break", stream=True))
        self.assertEqual(first, MESSAGE_STREAM[0])
        self.assertEqual(json.loads(last.removeprefix(b"event: error\ndata: "))["type"], "error")

    # Access

    def test_budgets_hold_at_each_route(self) -> None:
        self.start_model()
        # A budget begins anew at midnight.
        self.node.wait_until("it is not about to be midnight", lambda: time.time() % 86_400 < 86_340)
        for path in (*TOKENS, SPEECH):
            key = self.key(tokens_per_day=5)
            self.post(path, key)
            self.assertIn(b"tokens for today", self.post(path, key, 429).body, path)
        self.apply_as(None, "Budget", self.name, {"tokens_per_day": 5})
        self.apply_as(None, "Share", self.name, {"models": [self.name], "with": [self.name]})
        self.post("/v1/messages", self.key(namespace=self.name))
        refusal = self.post("/v1/messages", self.key(namespace=self.name), 429).json
        self.assertEqual(refusal["error"]["type"], "rate_limit_error")

    def test_an_alias_has_the_permissions_of_its_model(self) -> None:
        alias = f"acme/{self.name}:sql"
        self.start_model(aliases=[alias])
        team, own = self.key("admin", namespace=self.name), self.key(agents=[self.name])
        outsiders = [self.key(agents=["other"]), self.key(agents=["acme*"]), self.key(namespace="other")]
        spec = {"model": {"primary": {"provider": "mesh", "model": alias}}}

        def listed(key: str) -> set[str]:
            return {each["id"] for each in self.fetch(key, "GET", "/v1/models").json["data"]} & {self.name, alias}

        def check(keys: list[str], status: int) -> None:
            for key in keys:
                self.assertEqual(listed(key), {self.name, alias} if status == 200 else set())
                for path in ROUTES:
                    for name in self.name, alias:
                        self.post(path, key, status, model=name)

        check([*outsiders, team], 404)
        self.apply_as(team, "Agent", f"{self.name}-user", spec, status=403)
        self.assertEqual(self.received(), [])
        self.apply_as(None, "Share", self.name, {"models": [self.name], "with": [self.name]})
        check([own, team], 200)
        self.apply_as(team, "Agent", f"{self.name}-user", spec)
        self.assertEqual(self.run_as(team, f"{self.name}-user")["output"], alias)

    def test_the_engine_and_the_usage_get_the_alias(self) -> None:
        self.start_model(aliases=["acme/tuned"])
        self.assertEqual(self.post("/v1/completions", model="acme/tuned").json["got"]["model"], "acme/tuned")
        self.assertEqual(self.usage(self.caller, 1)["model"], "acme/tuned")
        self.assertEqual(self.client.models.retrieve("acme/tuned").id, "acme/tuned")
        self.assertEqual(self.client.responses.create(model="acme/tuned", input="hello").output_text, "acme/tuned")
        for aliases in ["-x"], ["a b"], [""], "one", [f"a{number}" for number in range(65)]:
            refusal = self.apply_as(None, "Model", "bad", {"command": ["true"], "aliases": aliases}, status=400)
            self.assertIn("aliases", refusal["error"]["message"])

    # The queue

    def occupy(self, **spec: Any) -> None:
        """Starts a model with one slot, which a request holds until `self.release` exists."""
        self.start_model(max_concurrency=1, **spec)
        self.pool.submit(self.post, "/v1/completions", self.key(), text=f"hold {self.release}")
        self.node.wait_until("the slot is taken", self.received)

    def send(self, key: str, text: str, priority: int | str | None = None) -> Future[Response]:
        path, headers = "/v1/messages", {} if priority is None else {"Meshnode-Priority": str(priority)}
        return self.pool.submit(self.fetch, key, "POST", path, body_for(path, self.name, text), None, headers=headers)

    def enqueue(self, length: int, start: Callable[..., Future[Any]], *arguments: Any, **fields: Any) -> Future[Any]:
        started, line = start(*arguments, **fields), f'meshnode_serving_queue{{model="{self.name}"}} {length}'

        def is_queued() -> bool:
            self.assertFalse(started.done(), "the request did not wait")
            return bool({line, line + ".0"} & set(self.node.request("GET", "/metrics").body.decode().splitlines()))

        self.node.wait_until(f"{length} requests wait", is_queued)
        return started

    def order(self, count: int) -> list[str]:
        self.release.touch()
        self.node.wait_until("the engine has got all requests", lambda: len(self.received()) == 1 + count)
        return self.received()[1:]

    def test_a_higher_priority_goes_first_and_owners_take_turns(self) -> None:
        self.occupy()
        ann, bob, cem = self.key(), self.key(), self.key()
        requests = [(ann, "low", "low"), (ann, "a1"), (ann, "a2"), (ann, "a3"), (bob, "b1"), (bob, "b2", 0)]
        requests += [(cem, "c1"), (ann, "high", "high"), (bob, "highest", 1000)]
        for length, request in enumerate(requests, 1):
            self.enqueue(length, self.send, *request)
        self.assertEqual(self.order(9), ["highest", "high", "a1", "b1", "c1", "a2", "b2", "a3", "low"])
        for priority in "soon", 1001, "1.5":
            self.assertEqual(self.send(ann, "never", priority).result().status, 400)
        body, headers = {"model": self.name, "input": "never"}, {"Meshnode-Priority": "soon"}
        self.assertEqual(self.fetch(ann, "POST", "/v1/responses", body, None, headers=headers).status, 400)

    def test_a_full_queue_refuses_its_last_request(self) -> None:
        self.occupy(queue={"max": 2})
        self.enqueue(1, self.send, self.caller, "first")
        second = self.enqueue(2, self.send, self.caller, "second")
        self.assertEqual(self.send(self.caller, "third").result().status, 429)
        self.send(self.caller, "urgent", 1)
        self.assertEqual((second.result().status, second.result().headers["Retry-After"]), (429, "2"))
        self.assertEqual(self.order(2), ["urgent", "first"])

    def test_a_run_waits_with_its_priority(self) -> None:
        self.occupy()
        agent = f"{self.name}-user"
        self.apply_as(None, "Agent", agent, {"model": {"primary": {"provider": "mesh", "model": self.name}}})
        # Each node has its own queue, and an ephemeral run executes on the node that gets it.
        start = [self.pool.submit, self.run_as, self.caller, agent]
        options = {"headers": {"Meshnode-Delivery": "ephemeral"}}
        self.enqueue(1, *start, "batch", priority=-5, **options)
        self.enqueue(2, self.send, self.caller, "direct")
        self.enqueue(3, *start, "urgent", priority=10, **options)
        self.assertEqual(self.order(3), ["urgent", "direct", "batch"])


if __name__ == "__main__":
    unittest.main()
