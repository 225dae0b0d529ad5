"""An agent's run as a transcript, and its files, in Chromium."""

import re

from agent_support import agent_tool, webhook_tool
from browser_support import CHART, PIXEL, BrowserCase, expect, expect_image
from conversation_support import OVERFLOW
from scripted import Call, ModelHandler, echo
from support import PATIENCE
from workspace_support import WORKSPACE, attached, edit, of_session, read, tar, untar, write

MARKUP = '<img src="x"><b>bold</b>'


class CachingHandler(ModelHandler):
    def send_event(self, data):
        super().send_event(data.replace(b'"usage": {', b'"usage": {"prompt_tokens_details": {"cached_tokens": 5}, '))


class Story(BrowserCase):
    def coder(self, model, *tools):
        return self.agent(model, tools=[WORKSPACE, *tools], orchestration={"max_iterations": 100})

    def saved(self, name):
        with self.page.expect_download() as download:
            self.button(name).click()
        return download.value.path().read_bytes()

    def test_a_running_agent_is_followed_through_its_calls_a_correction_and_a_cut(self):
        program, answer = self.gate(), self.gate()
        code = f"import os\nprint('{MARKUP}')"
        replies = iter(
            [
                ["I need **both** files.", Call(*read("a.py")), Call(*write("long.txt", "some words\n" * 900))],
                [Call(*edit("a.py", "one\ntwo", f"one\n{MARKUP}")), Call(*edit("a.py", "absent", "x"))],
                ["Now the tests.", Call("execute", {"code": code})],
                [OVERFLOW],
                ["It works", answer, "."],
            ]
        )
        model = self.serve(
            CachingHandler, [lambda sent: next(replies) if "tools" in sent.body else [f"So far {MARKUP}"]]
        )
        hook = self.webhook([program, "1\n2\n3\n4 passed"])
        tool = webhook_tool(hook, "execute", parameters={"type": "object"}, timeout=PATIENCE)
        agent = self.coder(model, tool)
        self.node.request("PUT", of_session(agent), tar({"a.py": "one\ntwo\n"}))
        page = self.visit(f"runs/{self.start(agent, 'Fix it.', session='s')}")
        story, now = page.get_by_role("region", name="Transcript"), page.locator(".now")
        expect(now).to_contain_text(re.compile("Now the tests.executeimport os print"))
        expect(story.locator(".markdown strong")).to_have_text("both")
        expect(story.locator(".call")).to_contain_text(
            ["AGENTS.md", "reada.py", "writelong.txt content=(900 lines)", "edita.py"]
        )
        expect(story.locator(".removed, .added")).to_have_text(["-two", f"+{MARKUP}"])
        expect(story.locator(".aside-note")).to_contain_text("not in the file")
        expect(story.locator(".code > div")).to_have_text(code.split("\n"))

        self.start(agent, f"Be careful {MARKUP}", session="s", on_busy="steer")
        program.set()
        expect(now).to_have_text("It works")
        expect(story.locator(".printed")).to_have_text("234 passed")
        last = ["execute", f"CorrectionBe careful {MARKUP}", f"became a summary. So far {MARKUP}", "It works"]
        expect(story.locator(".told:nth-last-child(-n+4)")).to_contain_text(last)
        self.check_layout("story-running")
        answer.set()
        expect(page.locator(".outcome")).to_have_text("It works.")
        expect(page.locator(".context").first).to_contain_text(
            re.compile("11 tokens.*4 requests.*1 cut45% from the cache")
        )

        story.locator(".call .step", has_text="edit").first.click()
        expect(story.locator(".patch .excerpt > div")).to_contain_text(["@@", " one", "-two", f"+{MARKUP}"])
        story.locator(".call .step", has_text="execute").click()
        self.assertEqual(story.locator(".details").last.locator("pre").first.text_content(), code)
        self.check_layout("story-finished")
        self.button("Show changes").click()
        expect(page.get_by_role("dialog")).to_contain_text(re.compile("a.pymodified.*-two"))
        expect(page.locator("main, dialog").locator("img, b")).to_have_count(0)

    def test_the_changes_of_a_run_name_what_git_ignores(self):
        calls = Call(*write(".gitignore", "*.log\n")), Call(*write("<b>a.log", "1"))
        page = self.visit(f"runs/{self.start(self.coder(self.model(list(calls), ['Done.'])))}")
        expect(page.locator(".outcome")).to_have_text("Done.")
        self.button("Show changes").click()
        expect(page.get_by_role("dialog")).to_contain_text("Left out 1 changed file that git ignores: <b>a.log.")

    def test_a_long_run_folds_into_chapters_and_holds_still_for_its_reader(self):
        first, second = self.gate(), self.gate()

        def part(number):
            return [f"Part {number}", *(Call(*read(f"{number}-{each}")) for each in range(30))]

        model = self.model(*map(part, range(5)), [first, *part(5)], part(6), ["The end", second])
        page = self.visit(f"runs/{self.start(self.coder(model))}")
        story, chapters = page.get_by_role("region", name="Transcript"), page.locator(".chapter")
        expect(chapters).to_contain_text([re.compile("Part 0.*60 failed60 read"), "Part 2", "Part 4"])
        expect(story.get_by_text("Waiting for the model")).to_be_in_viewport()
        expect(story.locator(".call")).to_have_count(30)

        chapters.first.click()
        reading = story.locator(".call", has_text="0-3").first
        expect(reading).to_be_in_viewport()
        first.set()
        expect(page.locator(".now")).to_have_text("The end")
        expect(story.locator(".call", has_text="4-29")).to_have_count(1)
        expect(reading).to_be_in_viewport()
        self.button("Follow").click()
        expect(story.locator(".told").last).to_be_in_viewport()
        expect(story.locator(".call")).to_have_count(30)

        story.locator(".call .step", has_text="6-7").click()
        second.set()
        self.expect_status("Completed")
        page.goto(page.url.replace("model%236", "model%232"))
        expect(story.locator(".details")).to_contain_text("2-7")
        expect(story.locator(".details")).to_be_in_viewport()

    def test_a_child_tells_its_part_below_its_call(self):
        child = self.agent(
            self.model(["I look it up.", Call("lookup", {"order": 7})], echo),
            "clerk",
            tools=[webhook_tool(self.webhook(["shipped"]))],
        )
        model = self.model([Call("delegate", {"query": "Where is 7?"})], ["Done"])
        page = self.visit(f"runs/{self.ask(self.agent(model, tools=[agent_tool(child)]))['id']}")
        rows = page.locator(".told")
        expect(rows).to_contain_text(
            ["model", "Where is 7?", "I look it up.", re.compile("lookup.*7"), "shipped", "Done"]
        )
        page.locator("button.fold:visible").click()
        expect(rows).to_have_count(3)

    def test_files_are_a_tree_in_the_run_the_chat_and_the_session(self):
        files = {f"src/deep/{number}.txt": f"text {number}" for number in range(7)}
        files |= {f"out/{number}.txt": "x" for number in range(6)} | {"<b>a #1?.txt": "odd"}
        agent = self.coder(self.model([Call(*write(*file)) for file in files.items()], ["Written"]))
        page = self.visit(f"agents/{agent}")
        page.get_by_label("Message").fill("Write.")
        page.keyboard.press("Enter")

        def check_tree():
            expect(page.locator(".directory")).to_have_text(["out/6 files", "src/7 files"])
            self.assertEqual(self.saved("Download <b>a #1?.txt"), b"odd")
            page.locator(".directory", has_text="src/").click()
            page.locator(".directory", has_text="deep/").click()
            self.assertEqual(self.saved("Download src/deep/3.txt"), b"text 3")

        expect(page.get_by_text("Written")).to_be_visible()
        expect(self.button("Stop")).to_be_hidden()
        check_tree()
        self.check_layout("chat-files")
        page.reload()
        check_tree()
        (run,) = self.get(f"/v1/runs?agent={agent}")["runs"]
        for path in f"runs/{run['id']}", f"sessions/{agent}/{run['session']}":
            self.visit(path)
            check_tree()
            self.assertEqual(untar(self.saved("Download workspace")), files)

    def test_the_chat_offers_nothing_that_git_ignores(self):
        files = {".gitignore": "build/\n*.o\n", "build/app": "x", "z.c": "x"} | {f"c{n}.o": "x" for n in range(25)}
        agent = self.coder(self.model([Call(*write(*file)) for file in files.items()], ["Written"]))
        page = self.visit(f"agents/{agent}")
        page.get_by_label("Message").fill("Write.")
        page.keyboard.press("Enter")
        expect(page.get_by_text("Written")).to_be_visible()
        expect(page.locator(".file-tree .clip")).to_have_text([".gitignore", "z.c"])
        page.reload()
        expect(page.locator(".file-tree .clip")).to_have_text([".gitignore", "z.c"])

    def test_images_have_previews_and_a_session_is_told_like_a_run(self):
        code = f"import os\nprint('{MARKUP}')"
        calls = [
            ["I need **a chart**.", Call(*write("a.py", "one\ntwo\n"))],
            [Call("execute", {"code": code})],
            [Call(*edit("a.py", "two", "three")), Call(*edit("a.py", "absent", "x"))],
            [Call(*write("chart.svg", CHART)), Call(*write("broken.png", "no image"))],
        ]
        tool = webhook_tool(self.webhook(["1\n2\n3\n4 passed"]), "execute", parameters={"type": "object"})
        agent = self.coder(self.model(*calls, ["Here it is."], echo), tool)
        run = self.ask(agent, f"Draw {MARKUP}", session="s", files=[attached("photo.png", PIXEL)])
        self.ask(agent, "Thanks", session="s")
        for name, path in {"run": f"runs/{run['id']}", "session": f"sessions/{agent}/s"}.items():
            page = self.visit(path)
            expect(page.locator("h1")).to_contain_text(agent if name == "run" else re.compile("^s$"))
            log, tree = page.locator(".story-log"), page.locator(".file-tree")
            expect(log.locator(".markdown strong")).to_have_text("a chart")
            expect(log.locator(".call .name")).to_contain_text(["write", "execute", "edit", "edit", "write", "write"])
            expect(log.locator(".excerpt.code div")).to_have_text(code.split("\n"))
            expect(log.locator(".excerpt.printed div")).to_have_text(["2", "3", "4 passed"])
            expect(log.locator(".excerpt .added")).to_contain_text("three")
            expect(log.locator(".aside-note.bad")).to_have_count(1)
            for part in log, tree:
                expect(preview := part.locator("image-preview[data-name='chart.svg']")).to_be_attached()
                preview.scroll_into_view_if_needed()
                expect_image(part, "chart.svg")
            expect(tree.get_by_text("broken.png is not a valid image")).to_be_visible()
            self.check_layout(f"images-{name}")
            log.get_by_role("img", name="chart.svg").click()
            expect_image(page.get_by_role("dialog"), "chart.svg")
            self.button("Close").click()
        expect(log.locator(".asked p")).to_have_text([f"Draw {MARKUP}", "Thanks"])
        log.locator(".asked").first.scroll_into_view_if_needed()
        expect_image(log, "photo.png")
        expect(log.get_by_role("link").first).to_have_attribute("href", f"#/runs/{run['id']}")
        page.get_by_role("link", name="Continue in chat").click()
        expect_image(page.locator(".log"), "chart.svg")
        expect(page.locator(".log").get_by_text("re: Thanks")).to_be_in_viewport()
        self.check_layout("images-chat")

    def test_a_file_of_the_input_is_marked(self):
        run = self.ask(self.agent(self.model(["Read"])), files=[attached("note.txt", b"hello")])
        expect(self.visit(f"runs/{run['id']}").locator(".file-tree")).to_have_text("note.txtinput5 B")
        self.assertEqual(self.saved("Download note.txt"), b"hello")
        expect(self.button("Download workspace")).to_have_count(0)
