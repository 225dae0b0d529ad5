"""`meshnode chat` on a pseudo-terminal: editing, history, paste and the keys that end things."""

import os
import pty
import select
import subprocess
import termios
import time
import unittest

from agent_support import NUMBERS, AgentCase, webhook_tool
from scripted import Call, echo
from support import MARK, PATIENCE

# The editor turns bracketed paste on when it begins to read.
READY = "\x1b[?2004h"
UP, LEFT, DELETE = "\x1b[A", "\x1b[D", "\x1b[3~"


def pasted(text):
    return f"\x1b[200~{text}\x1b[201~"


class Terminal:
    def __init__(self, case, *arguments):
        self.master, self.slave = pty.openpty()
        self.unread = b""
        environment = {"PATH": os.environ["PATH"], "HOME": str(case.home), "TERM": "xterm", "LC_ALL": "C"}
        self.process = subprocess.Popen(
            ["setsid", "--ctty", case.mesh.binary, *arguments, "--data", case.node.data],
            stdin=self.slave,
            stdout=self.slave,
            stderr=self.slave,
            env={**environment, MARK: str(case.mesh.folder)},
        )
        case.addCleanup(self.close)

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.master)
        os.close(self.slave)

    def expect(self, text):
        deadline = time.monotonic() + PATIENCE
        while text.encode() not in self.unread:
            if not select.select([self.master], [], [], max(0, deadline - time.monotonic()))[0]:
                raise AssertionError(f"the terminal does not show {text!r}: {self.unread[-1000:]!r}")
            self.unread += os.read(self.master, 1 << 16)
        before, _, self.unread = self.unread.partition(text.encode())
        return before

    def press(self, keys):
        data = keys.encode()
        while data:
            data = data[os.write(self.master, data) :]

    def enter(self, *lines):
        """Types each at a prompt of its own."""
        for keys in lines:
            self.expect(READY)
            self.press(keys)

    def status(self):
        return self.process.wait(PATIENCE)


class ChatTerminal(AgentCase):
    def setUp(self):
        self.home = self.mesh.folder / f"home{next(NUMBERS)}"
        self.history = self.home / ".local/state/meshnode/chat-history"

    def chat(self, agent, *lines, flags=()):
        terminal = Terminal(self, "chat", agent, *flags)
        terminal.enter(*lines, "\x04")
        self.assertEqual(terminal.status(), 0)

    def messages(self, model):
        return [request.contents("user")[-1] for request in model.requests]

    def test_lines_are_edited_and_a_paste_is_one_message(self):
        model = self.model(["ok"])
        long = "a line of a long log\n" * 500 + "end"
        typed = {
            f"grüße 日本😀\x7f{LEFT}{LEFT}{DELETE}\x01¡\r": "¡grüße 本",
            "see: " + pasted("one\r\n\tzwö\r\r/exit") + "!\r": "see: one\n\tzwö\n\n/exit!",
            "first\x1b\rsecond\r": "first\nsecond",
            pasted(long) + "\r": long,
        }
        self.chat(self.agent(model), "discarded\x03", " \r", *typed)
        self.assertEqual(self.messages(model), list(typed.values()))

    def test_history_is_private_and_outlasts_the_chat(self):
        model = self.model(["ok"])
        agent = self.agent(model)
        self.chat(agent, "café\r", pasted("two\rlines") + "\r")
        self.assertEqual([path.stat().st_mode & 0o777 for path in (self.history, self.history.parent)], [0o600, 0o700])
        self.chat(agent, f"{UP}\r", "\x12caf\r")
        kept = self.history.read_text()
        self.chat(agent, f"{UP}secret\r", flags=["--no-history"])
        self.assertEqual(self.messages(model), ["café", "two\nlines", "two\nlines", "café", "secret"])
        self.assertEqual(self.history.read_text(), kept)

    def test_a_damaged_or_unwritable_history_does_not_end_the_chat(self):
        model = self.model(["ok"])
        agent = self.agent(model)
        self.history.parent.mkdir(parents=True)
        self.history.write_bytes(b'"old"\n' * 2500 + b'"last"\n\xff{\n')
        self.chat(agent, f"{UP}\r")
        self.assertEqual(len(self.history.read_bytes().splitlines()), 1001)
        self.history.unlink()
        self.history.mkdir()
        terminal = Terminal(self, "chat", agent)
        terminal.enter("new\r")
        terminal.expect("keeps no history")
        terminal.enter("/exit\r")
        self.assertEqual((terminal.status(), self.messages(model)), (0, ["last", "new"]))

    def test_ctrl_c_cancels_an_answer_and_then_exits_with_the_terminal_restored(self):
        agent = self.agent(self.model(["thinking", self.gate()]))
        terminal = Terminal(self, "chat", agent)
        terminal.enter("hello\r")
        terminal.expect("thinking")
        terminal.press("\x03")
        terminal.enter("\x03")
        terminal.expect("\x1b[?2004l")
        self.assertEqual(terminal.status(), 130)
        self.runs(f"agent={agent}&status=canceled", 1)
        modes = termios.ICANON | termios.ECHO | termios.ISIG
        self.assertEqual(termios.tcgetattr(terminal.master)[3] & modes, modes)

    def test_keys_that_are_typed_during_an_answer_are_kept(self):
        gate = self.gate()
        model = self.model(["thinking", gate], ["ok"])
        terminal = Terminal(self, "chat", self.agent(model), "--on-busy", "queue")
        terminal.enter("one\r")
        terminal.expect("thinking")
        terminal.press("two\rthree\r\x04")
        terminal.expect("three")
        gate.set()
        self.assertEqual((terminal.status(), self.messages(model)), (0, ["one", "two", "three"]))

    def steered(self, *replies):
        """Types two lines and Ctrl-D during the first reply. The second reply must answer them, once."""
        gate = self.gate()
        model = self.model(["thinking", gate, *replies], echo)
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["shipped"]))])
        terminal = Terminal(self, "chat", agent)
        terminal.enter("one\r")
        terminal.expect("thinking")
        terminal.press("two\r\rthree\r\x04")
        self.runs(f"agent={agent}", 3)
        gate.set()
        terminal.expect("re: three")
        self.assertNotIn(b"re: three", terminal.expect(READY))
        self.assertEqual((terminal.status(), self.history.read_text()), (0, '"one"\n"two"\n"three"\n'))
        self.assertEqual([each.contents("user") for each in model.requests], [["one"], ["one", "two", "three"]])

    def test_lines_that_are_typed_during_an_answer_steer_it(self):
        self.steered(Call("lookup", {"order": 7}))

    def test_lines_that_the_turn_has_not_taken_get_their_own_answer(self):
        self.steered()

    def test_answers_are_edited_and_stay_out_of_the_history(self):
        hook = self.webhook(["paid"])
        model = self.model(*[[Call("pay", {"order": 7})], echo] * 2)
        agent = self.agent(model, tools=[webhook_tool(hook, "pay", requires_approval=True)])
        self.chat(agent, "pay\r", f"ys{LEFT}e\r")
        terminal = Terminal(self, "run", agent, "pay")
        terminal.enter("no\x03", "yes\r")
        self.assertEqual((terminal.status(), len(hook.requests), self.history.read_text()), (0, 2, '"pay"\n'))

    def test_piped_lines_are_messages_as_they_are(self):
        model = self.model(["ok"])
        result = subprocess.run(
            [self.mesh.binary, "chat", self.agent(model), "--data", self.node.data],
            input=f"one{LEFT}\n\n/exit\n".encode(),
            capture_output=True,
            env={**os.environ, "HOME": str(self.home), "XDG_STATE_HOME": ""},
            timeout=PATIENCE,
        )
        self.assertEqual((result.returncode, result.stdout), (0, b"ok\nok\n"))
        self.assertEqual((self.messages(model), self.home.exists()), ([f"one{LEFT}", "/exit"], False))


if __name__ == "__main__":
    unittest.main()
