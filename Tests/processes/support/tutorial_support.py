"""A test case that follows docs/tutorial.md, and the replies of its scripted model."""

import os
import subprocess
import sys

import tutorial_reader
from scripted import Call
from support import MARK, MeshCase


def reply(request):
    said = tutorial_reader.REPLIES[request.body["messages"][-1]["content"]]
    return [said if isinstance(said, str) else Call(said[0], {"order": said[1]})]


class TutorialCase(MeshCase):
    def follow(self, *arguments, **variables):
        """The variables take precedence over the page's `.env`."""
        home = self.mesh.folder
        for name in ("shop", "bin"):
            (home / name).mkdir()
        (home / "bin/meshnode").symlink_to(self.mesh.binary)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE")}
        environment |= {"HOME": str(home), MARK: str(home), "PATH": f"{home / 'bin'}:{os.environ['PATH']}"}
        environment |= {"MESHNODE_PYTHON": sys.executable, "no_proxy": "*", **variables}
        with (home / "transcript").open("w+") as transcript:
            command = [sys.executable, tutorial_reader.__file__, *arguments]
            status = subprocess.call(command, cwd=home / "shop", env=environment, stdout=transcript, stderr=transcript)
        self.transcript = (home / "transcript").read_text()
        self.assertEqual(status, 0, self.transcript[-8000:])
        self.assertEqual((home / "shop/refunds.txt").read_text(), "paid back order 7\npaid back order 8\n")
