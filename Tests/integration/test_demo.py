"""scripts/demo, with a scripted model in place of the real one."""

import subprocess
import threading
import unittest

from scripted import ModelHandler, Request, ScriptedServer
from support import PATIENCE, ROOT


def reply(request: Request) -> list[str]:
    """Repeats the facts of the order."""
    return ["Hello. ", request.contents("user")[0].splitlines()[0].removeprefix("Facts: ")]


class Demo(unittest.TestCase):
    def test_the_task_goes_on_with_its_files_after_the_kill(self) -> None:
        never = threading.Event()
        model = ScriptedServer(ModelHandler, [reply, reply, ["Interrupted", never], reply])
        self.addCleanup(model.close)
        command = [ROOT / "scripts/demo", "--endpoint", f"{model.url}/v1", "--model", "scripted"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=10 * PATIENCE)

        print(result.stdout)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("[the unfinished text is withdrawn]", result.stdout)
        self.assertIn("replies/1041.txt: Hello. The red helmet", result.stdout)
        self.assertIn("replies/1043.txt: Hello. The parcel", result.stdout)
        self.assertIn("replies/1045.txt: Hello. The bicycle", result.stdout)
        # Five replies, and the one that was interrupted.
        self.assertEqual(len(model.requests), 6)


if __name__ == "__main__":
    unittest.main()
