"""Follows docs/tutorial.md in the current directory, with the `meshnode` on the PATH. It imports no package.

usage: tutorial_reader.py [MODEL]

    a block that begins with `# FILE`   is saved as that file
    diff                                is applied to support.py
    sh                                  is executed; each command must exit with 0, except a `--check` that fails
    text                                has lines that the commands before it must print, in this order
    bash                                installs meshnode, and is left to the caller

Ids, numbers that vary and node names may differ, and `…` stands for any text. MODEL names a real model to use
instead of the page's, and then its words may differ too.
"""

import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/tutorial.md"
PAGE_MODEL = "openai:gpt-6-luna"
IS_REAL = __name__ == "__main__" and len(sys.argv) > 1
PATIENCE = 900 if IS_REAL else 120
# What the page's model says to each last message: a text, or the name of a tool and an order.
REPLIES = {
    "Hello!": "Hello! How can I help you today?",
    **{f"Where is order {order}?": ("order_status", order) for order in (7, 12)},
    **{f"Please refund order {order}.": ("refund", order) for order in (7, 8)},
    **{f"Order {order} was lost in the mail.": f"Sorry, order {order} was lost in the mail." for order in (7, 12)},
    **{f"Order {order} is refunded.": f"Your order {order} is refunded." for order in (7, 8)},
}
VARYING = re.compile(r"(…|\b[0-9a-f]{12}\b|\b\d{4,}\b|\b[\d.]+m?s\b|\b(?:alpha|beta|gamma)\b)")
# These only look, so a reader repeats them until the mesh has got there.
LOOKING = ("meshnode runs show", "meshnode status")
# A command that prints this exits with 1.
FAILED_CHECK = "; 1 would stall"


def pattern(shown):
    lines = [line for line in shown.splitlines() if line and not (IS_REAL and line in REPLIES.values())]
    parts = [VARYING.split(" ".join(line.split())) for line in lines]
    return r"\n(?:.*\n)*?".join(
        "^" + "".join(".*" if index % 2 else re.escape(part) for index, part in enumerate(line)) + "$" for line in parts
    )


def shows(output, shown):
    return re.search(pattern(shown), "\n".join(" ".join(line.split()) for line in output.splitlines()), re.MULTILINE)


def wait_until(what, condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.2)


class Reader:
    def __init__(self):
        self.dev, self.log, self.variables = None, Path("dev.log"), {}

    def start(self, shown):
        with self.log.open("w") as log:
            command = ["meshnode", "dev", "--http", "127.0.0.1:0"]
            self.dev = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until("dev is ready", lambda: self.dev.poll() is not None or shows(self.log.read_text(), shown))
        assert self.dev.poll() is None, "dev has ended"

    def save(self, name, text):
        served = self.dev and self.log.read_text().count("serving support")
        Path("draft").write_text(text)
        Path("draft").rename(name)
        if self.dev and name.endswith(".py"):
            wait_until("dev has reloaded", lambda: self.log.read_text().count("serving support") > served)

    def edit(self, diff):
        lines, source = diff.splitlines(keepends=True), Path("support.py").read_text()
        old, new = ("".join(line[1:] for line in lines if line[0] != other) for other in "+-")
        assert source.count(old) == 1, f"support.py does not have this once:\n{old}"
        self.save("support.py", source.replace(old, new))

    def execute(self, command, status=0):
        """The output of a command, and whether its exit status is the promised one."""
        assignment = re.fullmatch(r"(\w+)=\$\((.*)\)", command)
        result = subprocess.run(
            ["bash", "-uc", assignment[2] if assignment else command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=None if assignment else subprocess.STDOUT,
            text=True,
            env=os.environ | self.variables,
            timeout=PATIENCE,
        )
        if assignment:
            self.variables[assignment[1]] = result.stdout.strip()
        return result.stdout, result.returncode == status

    def kill_alpha(self, shown):
        os.kill(int(re.search(r"alpha .* pid (\d+)", self.log.read_text())[1]), signal.SIGKILL)
        wait_until("dev reports the kill", lambda: shows(self.log.read_text(), shown))

    def type(self, commands, shown):
        *first, last = commands.splitlines()
        printed = ""
        for command in first:
            output, is_right = self.execute(command)
            print(f"$ {command}\n{output}", flush=True)
            assert is_right, "wrong exit status"
            printed += output
        deadline = time.monotonic() + (PATIENCE if last.startswith(LOOKING) else 0)
        while True:
            output, is_right = self.execute(last, 1 if FAILED_CHECK in shown else 0)
            is_right = is_right and shows(printed + output, shown)
            if is_right or time.monotonic() > deadline:
                break
            time.sleep(2 if IS_REAL else 0.2)
        print(f"$ {last}\n{output}", flush=True)
        assert is_right, f"wrong exit status, or the output lacks:\n{shown}"

    def read(self):
        page = PAGE.read_text().replace(PAGE_MODEL, sys.argv[1] if IS_REAL else PAGE_MODEL)
        blocks = re.findall(r"(?ms)^```(\w*)\n(.*?)^```$", page)
        for (kind, text), (next_kind, shown) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
            if named := re.match(r"# (\S+)\n", text):
                self.save(named[1], text)
            elif kind == "diff":
                self.edit(text)
            elif kind == "sh":
                assert next_kind == "text", f"the page does not show what this prints:\n{text}"
                if text == "meshnode dev\n":
                    self.start(shown)
                elif re.fullmatch(r"kill -9 \d+\n", text):
                    self.kill_alpha(shown)
                else:
                    self.type(text, shown)
            else:
                assert kind in ("text", "bash"), f"nothing tests this block:\n{text}"

    def stop(self):
        if self.dev:
            self.dev.terminate()
            self.dev.wait(PATIENCE)
            print(self.log.read_text(), flush=True)


if __name__ == "__main__":
    reader = Reader()
    try:
        reader.read()
    finally:
        reader.stop()
