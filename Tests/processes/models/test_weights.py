"""All replicas of a model serve one revision, which the mesh downloads from the hub once."""

import hashlib
import random
import sys
import unittest

from serving_support import ENGINE, ServingCase
from versioned_hub import VersionedHub

PARTS = ["m-00001-of-00002.gguf", "m-00002-of-00002.gguf"]


class WeightsCase(ServingCase):
    layout = (("alpha", 0), ("beta", 0), ("gamma", 0))

    def setUp(self):
        super().setUp()
        self.hub = self.enterContext(VersionedHub())
        # Each test has a repository and contents of its own, because the nodes keep their caches.
        self.repository = f"acme/{self._testMethodName}"
        self.random = random.Random(self._testMethodName)
        self.started = self.mesh.folder / f"{self._testMethodName}.started"

    def push(self, *names):
        files = {name: self.random.randbytes(300_000) for name in names or ["m.gguf"]}
        self.hub.push(files)
        return files

    def serve(self, count=1, name="chat", file="m.gguf", on=None, **spec):
        """Each engine writes its source and its revision to `self.started`."""
        command = ["sh", "-c", f'echo "$0 $1" >>{self.started}; shift; exec "$@"', "{source}", "{revision}", *ENGINE]
        spec = spec if "engine" in spec else {"command": command, **spec}
        spec |= {"requires": f'name == "{on}"'} if on else {}
        source = f"hf://{self.repository}/{file}".rstrip("/")
        self.deploy(name, source=source, env={"HF_ENDPOINT": self.hub.url}, replicas={"min": count}, **spec)

    def wait_on(self, node):
        def is_there(view):
            return [(each["node"], each["state"]) for each in view["replicas"]] == [(node, "ready")]

        self.wait_view("chat", f"chat is ready on {node}", is_there)

    def cache(self, node, name="m.gguf"):
        return self.nodes[node].data / "models/hub" / self.repository / "main" / name

    def plant(self, node, content):
        """Caches a file as 0.6.0 did."""
        path = self.cache(node)
        path.parent.mkdir(parents=True)
        path.write_bytes(content)
        path.with_name("m.gguf.sha256").write_text(hashlib.sha256(content).hexdigest())

    def assert_everywhere(self, files):
        self.assertEqual({each["node"] for each in self.wait_ready("chat", 3)}, set(self.nodes))
        for node in self.nodes:
            for name, content in files.items():
                self.assertTrue(self.cache(node, name).read_bytes() == content, f"{name} differs on {node}")


class Weights(WeightsCase):
    def test_later_replicas_copy_all_parts_of_the_first_revision_while_the_hub_is_down(self):
        first = self.push(*PARTS)
        self.serve(file=PARTS[0])
        self.wait_ready("chat")
        self.push(*PARTS)
        self.hub.outage = 503, {}
        self.serve(3, file=PARTS[0])
        self.assert_everywhere(first)
        self.assertEqual(self.hub.downloads, [(name, 0) for name in PARTS])

    def test_a_tokenizer_without_a_checksum_on_the_hub_is_pinned(self):
        first = self.push("m.onnx", "tokenizer.json")
        program = self.mesh.folder / "onnx"
        program.write_text(f'#!/bin/sh\nexec {sys.executable} {ENGINE[1]} "$2"\n')
        program.chmod(0o755)
        self.serve(file="m.onnx", engine="onnx", program=str(program))
        self.wait_ready("chat")
        self.push("m.onnx", "tokenizer.json")
        self.serve(3, file="m.onnx", engine="onnx", program=str(program))
        self.assert_everywhere(first)
        self.assertEqual(sorted(self.hub.downloads), [("m.onnx", 0), ("tokenizer.json", 0)])

    def test_a_whole_repository_gets_its_first_commit(self):
        commit = self.hub.push({})
        self.serve(file="")
        self.wait_ready("chat")
        self.hub.push({})
        self.serve(2, file="")
        self.wait_ready("chat", 2)
        self.assertEqual(self.started.read_text().splitlines(), [f"{self.repository} {commit}"] * 2)

    def test_one_node_downloads_while_the_others_wait(self):
        files = self.push()
        self.hub.flowing.clear()
        self.serve(3)

        def two_wait(view):
            return self.hub.downloads and str(view["replicas"]).count("waiting for the download on") == 2

        self.wait_view("chat", "two replicas wait", two_wait)
        self.hub.flowing.set()
        self.assert_everywhere(files)
        self.assertEqual(self.hub.downloads, [("m.gguf", 0)])

    def test_a_file_of_an_earlier_release_is_pinned_and_replaces_another(self):
        older = self.push()
        self.plant("alpha", older["m.gguf"])
        self.plant("beta", self.push()["m.gguf"])
        self.serve(on="alpha")
        self.wait_on("alpha")
        self.serve(3)
        self.assert_everywhere(older)
        self.assertEqual(self.hub.downloads, [])

    def test_a_damaged_copy_is_refused_and_the_pinned_commit_is_downloaded(self):
        first = self.push()["m.gguf"]
        self.serve(on="alpha")
        self.wait_on("alpha")
        self.cache("alpha").write_bytes(first[::-1])
        self.push()
        self.serve(on="beta")
        self.wait_on("beta")
        self.assertTrue(self.cache("beta").read_bytes() == first)
        self.assertEqual(self.hub.downloads, [("m.gguf", 0)] * 2)

    def test_two_models_keep_their_own_revisions_of_one_file(self):
        contents = []
        for name in "chat", "newer":
            contents.append(self.push()["m.gguf"])
            self.serve(name=name, on="alpha")
            self.wait_ready(name)
        paths = [self.mesh.folder / line.split()[0] for line in self.started.read_text().splitlines()]
        self.assertTrue([path.read_bytes() for path in paths] == contents)

    def test_an_unpinned_replica_serves_until_a_pinned_one_is_ready(self):
        self.hub.push({})
        self.hub.outage = 503, {}
        loaded = self.mesh.folder / "loaded"
        script = f'[ "$0" = main ] && exec "$@"; exec "$@" {loaded}'
        command = ["sh", "-c", script, "{revision}", *ENGINE]
        self.serve(2, file="", on="alpha", command=command)
        unpinned = {each["id"] for each in self.wait_ready("chat", 2)}
        self.hub.outage = None
        self.serve(3, file="", on="alpha", command=command)

        def left(view):
            return [each["state"] for each in view["replicas"] if each["id"] in unpinned]

        view = self.wait_view("chat", "an unpinned replica has gone", lambda view: len(left(view)) < 2)
        self.assertEqual(left(view), ["ready"])
        loaded.touch()
        self.wait_view("chat", "the other one has gone", lambda view: not left(view))

    def test_a_file_that_is_moved_over_a_download_is_not_served(self):
        other = self.mesh.folder / "other.gguf"
        other.write_bytes(b"other weights")
        first = self.push()["m.gguf"]
        self.serve(on="alpha")
        self.wait_on("alpha")
        other.replace(self.cache("alpha"))
        self.serve(on="alpha", command=ENGINE)
        self.wait_ready("chat")
        self.assertTrue(self.cache("alpha").read_bytes() == first)

    def test_a_pinned_file_that_nobody_has_names_the_pin_and_the_way_out(self):
        self.hub.outage = 503, {}
        path = self.cache("alpha")
        path.parent.mkdir(parents=True)
        path.write_bytes(b"first")
        self.serve(on="alpha")
        self.wait_on("alpha")
        path.write_bytes(b"second")
        self.serve(on="alpha", command=ENGINE)
        view = self.wait_view("chat", "the new replica fails", lambda view: view["failures"])
        for part in hashlib.sha256(b"first").hexdigest(), "delete the model", "main/m.gguf is not used":
            self.assertIn(part, str(view["failures"]))

    def test_a_pinned_commit_that_the_hub_has_lost_is_named(self):
        commit = self.hub.push({"m.gguf": b"lost commit"})
        self.serve(on="alpha")
        self.wait_on("alpha")
        self.cache("alpha").unlink()
        self.hub.outage = 404, {}
        self.serve(on="beta")
        view = self.wait_view("chat", "the new replica fails", lambda view: view["failures"])
        self.assertRegex(str(view["failures"]), f"404.*pinned to the commit {commit}.*delete the model")

    def test_a_rate_limit_is_waited_out(self):
        self.push()
        self.hub.refusals = [(429, {"RateLimit": '"resolvers";r=0;t=1'})]
        self.serve()
        self.wait_ready("chat")
        self.assertEqual((self.hub.refusals, self.view("chat")["failures"]), ([], []))

    def test_a_refusal_names_its_cause(self):
        gated = {"X-Error-Code": "GatedRepo", "X-Error-Message": "You are not in the authorized list."}
        for name, outage, parts in (
            ("gated", (403, gated), ["is gated", "the hub says: You are not in the authorized list."]),
            ("token", (401, {"X-Error-Message": "Invalid credentials"}), ["HF_TOKEN", "Invalid credentials"]),
            ("limited", (429, {"Retry-After": "3600"}), ["rate limit"]),
        ):
            self.hub.outage = outage
            self.serve(name=name, on="alpha")
            self.assert_unavailable(name, *parts)


class LostMember(WeightsCase):
    def test_the_hub_continues_the_copy_from_a_member_that_has_died(self):
        # Large enough that the copy is still running when its first bytes are seen.
        content = self.random.randbytes(1 << 20) * 256
        self.hub.push({"m.gguf": content})
        self.plant("beta", content)
        self.serve(on="alpha")
        part = self.cache("alpha", "m.gguf.part")
        self.node.wait_until("the copy has begun", lambda: part.exists() and part.stat().st_size, poll=0.001)
        self.nodes["beta"].kill()
        self.wait_on("alpha")
        self.assertTrue(self.cache("alpha").read_bytes() == content)
        ((_, start),) = self.hub.downloads
        self.assertGreater(start, 0)


if __name__ == "__main__":
    unittest.main()
