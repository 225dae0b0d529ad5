"""Data directories written by a release open with everything in them. Tests/fixtures has the script that made them."""

import json
import tarfile
import unittest

from support import ROOT, MeshCase

FIXTURES = ROOT / "Tests" / "fixtures"


class ReleasedData(MeshCase):
    def call(self, path, body):
        response = self.node.request("POST", f"/v1/call{path}", json.dumps(body))
        self.assertEqual(response.status, 200, response.body)
        return response.json

    def check_contents(self):
        definitions = self.node.request("GET", "/v1/definitions").json["definitions"]
        self.assertEqual(sorted(definition["name"] for definition in definitions), ["journal", "waiting"])

        counters = [self.call(f"/meshnode/counter/{number}", {"read": True})["value"] for number in range(20)]
        self.assertEqual(counters, list(range(1, 21)))
        self.assertEqual(self.call("/meshnode/register/saved", {"read": True})["value"], {"text": "Grüße"})
        self.assertEqual(self.call("/journal/state", "read"), ["first", "second", "third"])

        for path, entries in {
            "/waiting/mailbox": ["first", "second", "third"],
            "/journal/timer": ["timer fired"],
            "/journal/delayed": ["delayed message"],
        }.items():
            self.node.wait_until(f"{path} has {entries}", lambda p=path, e=entries: self.call(p, "read") == e)

        def schedule():
            return self.call("/meshnode/schedule/yearly", {"read": True})

        self.node.wait_until("the missed schedule fires", lambda: schedule()["sent"])
        self.assertEqual(schedule()["schedule"]["cron"], "0 0 1 1 *")

        (letter,) = self.node.request("GET", "/v1/deadletters").json["dead_letters"]
        self.assertEqual(letter["path"], "/journal/dead")
        self.assertIn("poison", self.node.request("GET", f"/v1/deadletters/{letter['id']}").json["body"])

    def check_archive(self, name):
        with tarfile.open(FIXTURES / name) as archive:
            archive.extractall(self.mesh.folder)
        for program in ("journal", "waiting"):
            (self.mesh.folder / program).symlink_to(FIXTURES / "journal.py")
        self.node = self.mesh.node("saved")
        self.succeed(self.mesh.command("data", "verify", "--data", self.node.data))

        # The second start reads what this build has written on top, and must deliver nothing again.
        for _ in range(2):
            self.node.start()
            self.check_contents()
            self.assertEqual(self.node.stop(), 0)
        self.succeed(self.mesh.command("data", "verify", "--data", self.node.data))

    def test_a_stopped_node_of_18512f8(self):
        self.check_archive("18512f8/stopped.tar.xz")

    def test_a_killed_node_of_18512f8(self):
        self.check_archive("18512f8/killed.tar.xz")


if __name__ == "__main__":
    unittest.main()
