"""The tools of `workspace` on files as people save them: encodings, line ends, images, documents and large outputs."""

import base64
import io
import json
import random
import shutil
import sys
import unittest
import zipfile

import document_support
from agent_support import API_KEY
from document_support import PNG, pdf
from sandbox_support import rounds, shell
from workspace_support import WORKSPACE, WorkspaceCase, edit, names, of_session, read, search, write

MARK = "\ufeff"
# Each has its byte order mark, and Python's name of the encoding.
ENCODINGS = {
    "utf8": ("", "utf-8"),
    "marked": (MARK, "utf-8"),
    "utf16le": (MARK, "utf-16-le"),
    "utf16be": (MARK, "utf-16-be"),
    "utf32le": (MARK, "utf-32-le"),
    "utf32be": (MARK, "utf-32-be"),
}
ENDS = {"lf": "\n", "crlf": "\r\n", "cr": "\r"}
OUTPUT = ".meshnode/outputs/build.txt"


def variants(text):
    """The text in each encoding with each line end, by the names of its files."""
    return {
        f"{name}.{kind}": (mark + text.replace("\n", end)).encode(encoding)
        for name, (mark, encoding) in ENCODINGS.items()
        for kind, end in ENDS.items()
    }


class TextCase(WorkspaceCase):
    tools = (WORKSPACE,)

    def begin(self, files, *tools, **spec):
        self.name = self.coder(*tools, **spec)
        self.put(self.name, files)

    def use(self, *calls):
        self.last = self.ask(self.name, rounds(calls), session="s")
        return json.loads(self.last["output"])

    def saved(self):
        files = self.files(of_session(self.name))
        return {path: data.encode() if isinstance(data, str) else data for path, data in files.items()}


class Encodings(TextCase):
    TEXT = "name\nMüller pays 5 €\nend\n"

    def test_read_and_search_show_the_same_text_in_every_encoding(self):
        self.begin(files := variants(self.TEXT))
        *shown, found = self.use(*map(read, files), search("^Müller.*€$"))
        for name, said in zip(files, shown, strict=True):
            self.assertEqual(said, "1\tname\n2\tMüller pays 5 €\n3\tend", name)
        self.assertEqual(found.split("\n"), [f"{name}:2:Müller pays 5 €" for name in sorted(files)])

    def test_edit_and_write_keep_the_encoding_and_the_line_ends(self):
        self.begin(files := variants(self.TEXT))
        said = self.use(*(edit(name, "5 €\nend", "6 €\nto Zoë\nend") for name in files))
        self.assertEqual(said, [f"{name}: edited at line 2" for name in files])
        self.assertEqual(self.saved(), variants("name\nMüller pays 6 €\nto Zoë\nend\n"))
        wanted = variants(text := "new\n“Zoë”\nend")
        said = self.use(*(write(name, text) for name in files))
        self.assertEqual(said, [f"{name}: replaced, {len(wanted[name])} bytes" for name in files])
        self.assertEqual(self.saved(), wanted)

    def test_the_other_lines_of_a_mixed_file_keep_their_bytes(self):
        mixed = b"caf\xc3\xa9\nZo\xeb\r\nx\r\ny\nlast"
        self.begin({"edited": mixed, "written": mixed.replace(b"\xeb", b"e"), "twice": "x\r\ny\r\nx\ny\n"})
        self.use(
            edit("edited", "café\nZo", "cafés\nZo"),
            edit("edited", "x\ny", "x\nz\ny"),
            write("written", "café\nZoe\nx\nnew\ny\nlast"),
            edit("twice", "x\ny", "1\n2\n3", replace_all=True),
        )
        wanted = {
            "edited": b"caf\xc3\xa9s\nZo\xeb\r\nx\r\nz\ny\nlast",
            "written": b"caf\xc3\xa9\nZoe\r\nx\r\nnew\ny\nlast",
            "twice": b"1\r\n2\r\n3\r\n1\n2\n3\n",
        }
        self.assertEqual(self.saved(), wanted)

    def test_random_edits_agree_with_python(self):
        chance, text = random.Random(89), "start\nZoë\n"
        self.begin(files := variants(text))
        chosen = ["utf8.crlf", "utf16be.cr", "marked.crlf"]
        calls = []
        for _ in range(25):
            start = chance.randrange(10, len(text) + 1)
            old = text[start - 1 : start + chance.randrange(4)]
            new = "".join(chance.choices("ab\n€é", k=chance.randrange(7))) + "\n"
            if (
                old != new
                and (changed := text.replace(old, new)).startswith("start\n")
                and len(changed) in range(10, 999)
            ):
                calls += [edit(name, old, new, replace_all=True) for name in chosen]
                text = changed
        self.assertGreater(len(calls), 30)
        self.use(*calls)
        self.assertEqual(self.saved(), files | {name: variants(text)[name] for name in chosen})

    def test_a_file_in_another_legacy_encoding_keeps_its_bytes(self):
        text = "// 价格表不要修改这一行的内容\nprice = 1\n"
        self.begin({"gbk.c": text.encode("gbk")})
        shown, edited, refused = self.use(read("gbk.c"), edit("gbk.c", "= 1", "= 2"), edit("gbk.c", "= 2", "= 二"))
        self.assertRegex(shown, "2\tprice = 1\n.*not UTF-8.*iconv")
        self.assertEqual(edited, "gbk.c: edited at line 2")
        self.assertRegex(refused, "^Error: .*cannot be saved in its encoding")
        self.assertIn("only in part, and read says why: gbk.c", self.use(search("价格"))[0])
        self.assertEqual(self.saved(), {"gbk.c": text.replace("1", "2").encode("gbk")})

    def test_write_does_not_save_misread_letters_as_utf8(self):
        lines = {"gbk": "// 价格表", "shift_jis": "// アイ", "cp1250": "// się", "cp1252": "// Zoë"}
        self.begin(files := {name: f"{line}\nprice = 1\n".encode(name) for name, line in lines.items()})
        shown = {name: data.decode(errors="replace") for name, data in files.items()}
        for said in self.use(*(write(name, text.replace("1", "2")) for name, text in shown.items())):
            self.assertRegex(said, "^Error: .*the file is unchanged.*iconv")
        self.assertEqual(self.saved(), files)

    def test_what_cannot_be_kept_is_said_or_refused(self):
        broken = (MARK + "a\n").encode("utf-16-le") + b"x"
        self.begin({"western": b"Zo\xeb\r\n", "unix": "a\n", "broken": broken, "blob": b"\0\1"})
        said = self.use(
            write("western", "Zoe →\n"), write("unix", "b\r\n"), edit("broken", "a", "b"), write("blob", "c")
        )
        for each, part in zip(said, ["now UTF-8", "CRLF", "an edit would lose", "now text in UTF-8"], strict=True):
            self.assertIn(part, each)
        wanted = {"western": "Zoe →\r\n".encode(), "unix": b"b\r\n", "broken": broken, "blob": b"c"}
        self.assertEqual(self.saved(), wanted)

    def test_a_web_page_is_read_in_the_encoding_that_it_declares(self):
        russian = '<meta charset="windows-1251"><p>Привет</p>'.encode("cp1251")
        self.begin({"ru.html": russian, "de.html": '<meta charset="iso-8859-1"><p>Grüße</p>'.encode("cp1252")})
        found, _, refused = self.use(search("Привет|Grüße"), edit("de.html", "Grü", "Sü"), edit("ru.html", "вет", "二"))
        self.assertRegex(found, "^de.html:1:<meta .*<p>Grüße</p>\nru.html:1:<meta .*<p>Привет</p>$")
        self.assertIn("cannot be saved in its encoding", refused)
        self.assertEqual(self.saved(), {"ru.html": russian, "de.html": b'<meta charset="iso-8859-1"><p>S\xfc\xdfe</p>'})

    def test_agents_md_is_decoded_like_any_other_file(self):
        self.name = self.coder()
        short, long = variants("Ask Zoë.\nUse tabs.\n"), variants("Zoë " * 40_000)
        for name in "marked.crlf", "utf8.cr", "utf16le.crlf", "utf32be.lf":
            for files, ending in (short, "md:\n\nAsk Zoë.\nUse tabs.\n"), (long, "ë Zo\n[The file goes on;"):
                self.put(self.name, {"AGENTS.md": files[name]})
                self.use(read("."))
                self.assertIn(ending, self.obedient.requests[-1].contents("user")[0], name)


class Images(TextCase):
    def shown(self):
        """The images of the model's last request."""
        parts = [part for each in self.obedient.requests[-1].body["messages"] for part in each.get("content") or []]
        urls = [part["image_url"]["url"] for part in parts if isinstance(part, dict) and "image_url" in part]
        return [base64.b64decode(url.removeprefix("data:image/png;base64,")) for url in urls]

    def test_read_shows_an_image_which_is_no_file_of_the_run(self):
        self.begin({"shots/bug.dat": PNG, "notes": "a"})
        run = self.post_run(self.name, {"input": rounds((read("shots/bug.dat"), write("b", "1"))), "session": "s"})
        self.assertIn("[file: shots/bug.dat, image/png]", self.obedient.requests[-1].contents("tool"))
        self.assertEqual((self.shown(), names(run)), ([PNG], ["b"]))
        self.post_run(self.name, {"input": rounds(), "session": "s"})
        self.assertEqual(self.shown(), [PNG])
        self.assertEqual(self.saved(), {"shots/bug.dat": PNG, "notes": b"a", "b": b"1"})

    def test_an_image_that_cannot_be_shown_is_refused(self):
        self.begin({"large.png": PNG + bytes(3 << 20), "photo.heic": b"\0\0\0\x18ftypheic"})
        large, other = self.use(read("large.png"), read("photo.heic"))
        self.assertRegex(large, "^Error: .*up to 3 MiB.*smaller copy")
        self.assertRegex(other, "^Error: .*only PNG, JPEG, GIF and WebP")
        self.assertEqual(self.shown(), [])


class Documents(TextCase):
    @unittest.skipUnless(shutil.which("pdftotext"), "needs pdftotext")
    def test_search_finds_the_text_that_read_shows(self):
        self.begin({"roof.pdf": pdf("It has asbestos."), "wall.pdf": pdf("It is brick."), "a.txt": "No asbestos."})
        shown, found, missing = self.use(read("roof.pdf"), search("asbestos"), search("lead"))
        self.assertIn("1\tIt has asbestos.", shown)
        self.assertEqual(found, "a.txt:1:No asbestos.\nroof.pdf:1:It has asbestos.")
        self.assertEqual(missing, "[no matches in 3 files]")

    def test_search_names_what_it_has_skipped(self):
        with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
            archive.writestr("other", "asbestos")
        self.begin({"a.txt": "brick", "damaged.docx": buffer.getvalue(), "old.xls": b"\xd0\xcf\0asbestos"})
        wanted = [
            "[no matches in 1 files]",
            "[not searched, since their text cannot be extracted, and read says why: damaged.docx]",
            "[not searched, since they are binary: old.xls]",
        ]
        self.assertEqual(self.use(search("asbestos"))[0].split("\n"), wanted)


class LargeFiles(TextCase):
    def test_a_saved_output_of_64_mib_is_paged_and_searched(self):
        count = (64 << 20) // 128
        lines = (b"%0126d\r\n" % number for number in range(2, count))
        self.begin({OUTPUT: b"\0\xff".ljust(127) + b"\n" + b"".join(lines) + b"FAILED at the end"})
        middle, last, found, within = self.use(
            read(OUTPUT, offset=69_500, limit=1_100),
            read(OUTPUT, offset=count),
            search("FAILED", path=OUTPUT),
            search("FAILED", path=".meshnode/outputs"),
        )
        *shown, guess, note = middle.split("\n")
        self.assertIn("not UTF-8", guess)
        self.assertEqual(shown, [f"{number}\t{number:0126}" for number in range(69_500, 69_867)])
        self.assertEqual(note, f"[there are {count} lines; read on with the offset 69867]")
        self.assertEqual(last, f"{count}\tFAILED at the end")
        self.assertEqual([found, within], [f"{OUTPUT}:{count}:FAILED at the end"] * 2)

    def test_another_large_file_is_searched_when_it_is_named(self):
        text = "".join(f"{number:028}😀\r\n" for number in range(1, 260_001))
        self.begin({"dump.sql": (MARK + text).encode("utf-16-le")})
        self.assertIn(
            "[not searched, since files over 8 MiB must be named in path: dump.sql]", self.use(search("x"))[0]
        )
        (found,) = self.use(search("260000|\ufffd", path="dump.sql"))
        self.assertEqual(found, f"dump.sql:260000:{260_000:028}😀")


class Secrets(TextCase):
    """The node knows `API_KEY`, because the agent's model uses it."""

    def begin(self, files, *tools):
        super().begin(files, WORKSPACE, *tools, primary={"api_key_file": str(self.directory({"key": API_KEY}) / "key")})

    def writer(self, disk):
        return {"name": "write_file", "type": "builtin", "config": {"directory": str(disk)}}

    def assert_refused(self, results):
        for said in results:
            self.assertRegex(said, "^Error: .* has a secret that is shown to you")

    def test_the_placeholder_replaces_no_secret_in_any_encoding(self):
        files = variants(f"# Zoë\nKEY={API_KEY}\n")
        self.begin(files, self.writer(disk := self.directory(files)))
        text = "# Zoë\nKEY=[redacted]\nDEBUG=1\n"
        for said in self.use(*map(read, files)):
            self.assertIn("2\tKEY=[redacted]", said)
        self.assert_refused(self.use(*(write(name, text) for name in files)))
        self.assert_refused(self.use(*(["write_file", {"path": name, "content": text}] for name in files)))
        self.assertEqual((self.saved(), {name: (disk / name).read_bytes() for name in files}), (files, files))
        self.use(*(edit(name, "KEY=", "# Logs show [redacted].\nKEY=") for name in files))
        self.assertEqual(self.saved(), variants(f"# Zoë\n# Logs show [redacted].\nKEY={API_KEY}\n"))

    def test_the_cut_of_a_long_line_shows_no_part_of_a_secret(self):
        self.begin({"a": "x" * 1_990 + API_KEY + "y" * 99})
        (said,) = self.use(read("a"))
        self.assertRegex(said, r"^1\tx{1990}\[redacted\]… ")

    def test_the_cuts_of_search_and_of_a_hint_show_no_part_of_a_secret(self):
        self.begin({"a": "x" * 500 + API_KEY + "y" * 140 + "pin" + "z" * 137 + API_KEY + "x" * 500})
        self.put(self.name, {"b": "a b" + "x" * 287 + API_KEY + "y" * 99, "c": "x" * 295 + API_KEY})
        around, inside, hint = self.use(search("pin"), search(API_KEY[-4:] + "$"), edit("b", "a  b", "c"))
        self.assertRegex(around, r"^a:1:…\[redacted\]y{140}pinz{137}\[redacted\]… ")
        self.assertRegex(inside, r"^c:1:…x+\[redacted\]$")
        self.assertRegex(hint, r"\na bx{287}\[redacted\]… ")

    def test_the_cuts_of_read_file_and_of_agents_md_show_no_part_of_a_secret(self):
        disk = self.directory({"a": "x" * ((64 << 10) - 128 - 10) + API_KEY + "y" * 99})
        reader = {"name": "read_file", "type": "builtin", "config": {"directory": str(disk)}}
        self.begin({"AGENTS.md": "x" * ((32 << 10) - 10) + API_KEY + "y" * 99}, reader)
        (said,) = self.use(["read_file", {"path": "a"}])
        self.assertRegex(said[-99:], r"x\[redacted\]\n\[truncated: 99 more bytes")
        self.assertIn("x[redacted]\n[The file goes on", self.obedient.requests[-1].contents("user")[0])

    def test_no_cut_shows_a_part_of_a_teams_secret(self):
        key, secret = self.key("admin", namespace="green"), "zk-team-58c1e7a04b9d6f32"
        self.fetch(key, "PUT", "/v1/secrets/key", {"value": secret, "hosts": [self.url.removeprefix("http://")]})
        failing = {"name": "fail", "type": "exec", "command": ["sh", "-c", "cat last >&2; exit 1"], "sandbox": True}
        self.apply_as(key, "Agent", "reader", self.agent_spec(self.obedient, tools=[WORKSPACE, failing]))
        files = {"wide": "x" * 1_990 + secret, "found": "x" * 290 + secret + "y", "last": secret + "y" * 390}
        calls = read("wide"), search("x", path="found"), ["fail", {}]
        run = self.run_as(key, "reader", rounds(tuple(write(*file) for file in files.items()), calls))
        wide, found, failed = json.loads(run["output"])[-3:]
        self.assertRegex(wide, r"^1\tx{1990}\[redacted\]$")
        self.assertRegex(found, r"^found:1:x{290}\[redacted\]… ")
        self.assertIn(": [redacted]yyy", failed)

    def test_no_line_of_a_secret_of_several_lines_is_shown(self):
        secret = "-----BEGIN KEY-----\nQx7first\nQx7second\n-----END KEY-----"
        self.begin({}, self.signer(secret))
        text = f"top\nkey = '{secret}' # old\nend\n"
        for content in text, text.replace("\n", "\r\n"):
            calls = read("a"), read("a", offset=4, limit=1), search("Qx7|^end"), edit("a", "k ey =\n\n\n", "x")
            rewrite = write("a", "top\nkey = '[redacted]\n[redacted]\n[redacted]\n[redacted]' # new\n")
            self.put(self.name, {"a": content})
            whole, part, found, hint, refused = self.use(*calls, rewrite)
            lines = ["top", "key = '[redacted]", "[redacted]", "[redacted]", "[redacted]' # old", "end"]
            self.assertEqual(whole.split("\n"), [f"{number}\t{line}" for number, line in enumerate(lines, 1)])
            self.assertEqual(part.split("\n")[0], "4\t[redacted]")
            self.assertEqual(found, "a:3:[redacted]\na:4:[redacted]\na:6:end")
            self.assertIn("\n".join(lines[1:4]), hint)
            self.assert_refused([refused])

    def signer(self, secret):
        return {"name": "sign", "type": "exec", "command": ["true"], "environment": {"SIGNING_KEY": secret}}

    def test_a_secret_is_known_with_other_line_ends(self):
        files = {kind: f"Rk4first{end}Rk4second".encode() for kind, end in ENDS.items()}
        self.begin(files, self.signer("Rk4first\r\nRk4second\r\n"), self.writer(self.directory(files)))
        self.assertEqual(self.use(*map(read, files)), ["1\t[redacted]\n2\t[redacted]"] * 3)
        self.assert_refused(self.use(*(write(name, "[redacted]") for name in files)))
        self.assert_refused(self.use(*(["write_file", {"path": name, "content": "[redacted]"}] for name in files)))

    def test_a_long_secret_is_hidden_across_the_blocks_of_a_large_file(self):
        secret = "Z" + "\n".join(f"w{number:04}" for number in range(2_500))
        # Wherever the first block ends, it does so in one of the copies.
        self.begin({"a": ("x" * 1_023 + "\n") * 8_190 + (secret + " ") * 300}, self.signer(secret))
        (found,) = self.use(search("w1250", path="a"))
        self.assertEqual(found.split("\n")[0], "a:9441:[redacted]")
        ends = [(size << 10) + 2_048 for size in (64, 256, 512, 1_024, 2_048, 4_096)]
        starts = [8_190 + ((secret + " ") * 300)[:end].count("\n") - 5 for end in ends]
        for said in self.use(*(read("a", offset=start, limit=10) for start in starts)):
            self.assertEqual(said.count("\t[redacted]"), 10, said)

    def test_a_program_outside_the_sandbox_gets_no_placeholder_for_a_file_with_a_secret(self):
        disk = self.directory({".env": f"KEY={API_KEY}\n", "notes": "none"})
        (disk / "link").symlink_to(".env")
        program = {"name": "save", "type": "exec", "command": ["echo", "Here."], "directory": str(disk)}
        program["parameters"] = {"type": "object", "additionalProperties": True}
        server = {"name": "fs", "type": "mcp_stdio", "command": [sys.executable, document_support.__file__, str(disk)]}
        self.begin({}, program, server)
        for tool in "save", "screenshot":
            calls = [[tool, {"path": path, "edits": ["KEY=[redacted]"]}] for path in (".env", "link", f"{disk}/.env")]
            self.assert_refused(self.use(*calls))
        harmless = {"path": "notes", "text": "KEY=[redacted]"}, {"path": ".env", "text": "DEBUG=1"}
        self.assertEqual(self.use(*(["save", each] for each in harmless)), ["Here."] * 2)

    def test_the_placeholder_replaces_no_secret_in_a_large_file(self):
        files = {"lines": ("x" * 99 + "\n") * 180_000 + API_KEY, "line": "x" * ((1 << 20) + (64 << 10) - 5) + API_KEY}
        disk = self.directory({"lines": ("x" * 99 + "\n") * 540_000 + API_KEY})
        self.begin(files, {"name": "run_code", "type": "builtin"}, self.writer(disk))
        programs = [shell(f"truncate -s -{len(API_KEY)} {name}; printf '[redacted]' >>{name}") for name in files]
        writes = write("lines", "[redacted]"), ["write_file", {"path": "lines", "content": "[redacted]"}]
        self.assert_refused(self.use(*programs, *writes))
        self.assertTrue(self.files(of_session(self.name)) == files)
        self.assertTrue((disk / "lines").read_text().endswith(API_KEY))


if __name__ == "__main__":
    unittest.main()
