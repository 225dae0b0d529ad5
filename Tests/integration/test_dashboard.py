"""The dashboard in Chromium, against one node. SCREENSHOTS names a directory for a picture of every page."""

import json
import os
import re
import subprocess
import unittest

from agent_support import NUMBERS, webhook_tool
from browser_support import PHONE, Browser, BrowserCase, expect
from sample_shop import open_shop
from scripted import CUT, Call, Status, echo
from sdk_support import sockets, spawn_python
from serving_support import ServingCase
from support import MARK, ROOT, Spawned, wait_until

# isort: split
import agent_client

MARKUP = '<img src="x"><b>bold</b> & </div>'


class Pages(BrowserCase):
    def flow(self, flow, **spec):
        name = f"flow_{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}}
        agent_client.apply(self.nodes, name, json.dumps({**document, "spec": {"flow": flow, **spec}}))
        return name

    def say(self, text):
        self.page.get_by_label("Message").fill(text)
        self.page.keyboard.press("Enter")

    def expect_graph(self, *labels):
        tasks = self.page.locator(".vertex.task title")
        expect(tasks).to_have_text(list(labels))

    def test_the_link_of_dev_signs_in_and_an_empty_mesh_gives_advice(self):
        folder = self.mesh.folder
        (folder / "project").mkdir()
        command = [self.mesh.binary, "dev", "project", "--nodes", "1", "--data", "dev"]
        with (folder / "dev.out").open("wb") as file:
            process = subprocess.Popen(
                [*command, "--http", f"{self.mesh.address}:0"],
                stdout=file,
                cwd=folder,
                env={**os.environ, "HOME": str(folder), MARK: str(folder)},
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        dev = Spawned(process, folder / "dev.out")
        link = wait_until("dev prints a link", lambda: re.search(r"Dashboard: ((\S+)/ui#token=\S+)\n", dev.text()))
        self.origin, page = link[2], self.page
        page.goto(link[1])
        expect(page.get_by_role("article", name="alpha")).to_contain_text("Alive")
        self.assertEqual((page.url, page.context.cookies()), (f"{self.origin}/ui#/", []))
        page.reload()
        expect(page.get_by_text("No models are served")).to_be_visible()
        advice = {"Agents": "No agents yet", "Runs": "No runs yet", "Inbox": "No open", "Dead letters": "No dead"}
        for name, text in advice.items():
            page.get_by_role("link", name=name).press("Enter")
            expect(page.locator(".empty")).to_contain_text(text)
            expect(page.get_by_role("main")).to_be_focused()

    def test_the_form_refuses_a_wrong_token_and_signing_out_forgets_the_right_one(self):
        page = self.page
        page.goto(f"{self.origin}/ui#/runs")
        page.get_by_label("Token or API key").fill("wrong")
        page.keyboard.press("Enter")
        expect(page.get_by_role("alert")).to_contain_text("not valid")
        page.keyboard.type(self.token)
        page.keyboard.press("Enter")
        expect(page.get_by_role("heading", name="Runs", exact=True)).to_be_visible()
        self.button("Sign out").click()
        page.reload()
        expect(self.button("Sign in")).to_be_visible()

    def test_an_observer_is_told_what_it_may_not_do_and_a_revoked_key_is_signed_out(self):
        agent = self.agent(self.model(["hi"]))
        self.sign_in(self.request("POST", "/v1/apikeys", {"name": "wall", "role": "observer"}, status=201)["key"])
        expect(self.page.locator(".caller")).to_have_text("wallobserver")
        self.visit(f"agents/{agent}")
        self.say("hello")
        expect(self.page.get_by_role("alert")).to_contain_text("Your key does not allow this")
        self.request("DELETE", "/v1/apikeys/wall")
        expect(self.button("Sign in")).to_be_visible()
        expect(self.page.get_by_role("alert")).to_contain_text("revoked")

    def test_an_invoker_starts_at_the_agents(self):
        self.sign_in(self.request("POST", "/v1/apikeys", {"name": "app", "role": "invoker"}, status=201)["key"])
        expect(self.page.locator("h1")).to_have_text("Agents")
        pages = ["Agents", "Runs", "Inbox", "Sessions", "Builder", "Evaluate", "Cost"]
        expect(self.page.locator("nav a")).to_have_text(pages)
        expect(self.visit("deadletters").get_by_role("alert")).to_contain_text("Your key does not allow this")

    def test_a_teams_admin_sees_only_its_namespace(self):
        self.flow([])
        key = {"name": "team", "role": "admin", "namespace": "a"}
        self.sign_in(self.request("POST", "/v1/apikeys", key, status=201)["key"])
        pages = ["Agents", "Runs", "Inbox", "Sessions", "Actors", "Builder", "Evaluate", "Documents", "Workers"]
        expect(self.page.locator("nav a")).to_have_text([*pages, "Schedules", "Cost"])
        expect(self.page.locator(".empty")).to_contain_text("No agents yet")

    def test_a_phone_reaches_the_other_pages_through_more(self):
        page = self.visit("runs")
        page.set_viewport_size(PHONE)
        link = page.get_by_role("link", name="Dead letters")
        expect(link).to_be_hidden()
        self.button("More").click()
        self.check_layout("more")
        page.set_viewport_size(PHONE)
        link.click()
        expect(page.locator("h1")).to_have_text("Dead letters")
        expect(link).to_be_hidden()

    def test_chat_streams_obeys_reset_and_keeps_its_conversation(self):
        first, second = self.gate(), self.gate()
        model = self.model(["Withdrawn ", first, CUT], ["Kept ", second, "text"], echo)
        page = self.visit(f"agents/{self.agent(model)}")
        answers = page.locator(".bubble.assistant")
        self.say("one")
        expect(answers).to_have_text("Withdrawn")
        first.set()
        expect(answers).to_have_text("Kept")
        page.reload()
        expect(answers).to_have_text("Kept")
        second.set()
        expect(self.button("Stop")).to_be_hidden()
        self.say("two")
        expect(answers).to_have_text(["Kept text", "re: two"])
        self.assertEqual(model.requests[-1].contents("user"), ["one", "two"])
        expect(self.button("Stop")).to_be_hidden()
        page.reload()
        expect(page.locator(".bubble")).to_have_text(["one", "Kept text", "two", "re: two"])

    def test_chat_steers_a_turn_and_shows_the_answer_to_a_message_that_came_too_late(self):
        first, second = self.gate(), self.gate()
        model = self.model(["Looking", first, Call("lookup", {"order": 7})], ["Both", second], echo)
        page = self.visit(f"agents/{self.agent(model, tools=[webhook_tool(self.webhook(['shipped']))])}")
        bubbles = page.locator(".bubble")
        self.say("one")
        expect(bubbles).to_have_text(["one", "Looking"])
        self.say("two")
        expect(bubbles).to_have_text(["one", "two", "Looking"])
        first.set()
        expect(bubbles.last).to_contain_text("Both")
        self.say("three")
        expect(bubbles).to_have_count(4)
        second.set()
        expect(bubbles).to_have_text(["one", "two", "Both", "three", "re: three"])
        expect(self.button("Stop")).to_be_hidden()
        self.assertEqual([len(each.contents("user")) for each in model.requests], [1, 2, 3])
        page.reload()
        expect(page.locator(".chat h2")).to_have_text("one")

    def test_chat_asks_for_approval_and_can_stop_a_run(self):
        hook = self.webhook(["paid"])
        model = self.model([Call("pay", {"order": 7})], echo, ["Thinking", self.gate()])
        page = self.visit(f"agents/{self.agent(model, tools=[webhook_tool(hook, 'pay', requires_approval=True)])}")
        self.say("pay")
        page.get_by_label("Comment").press("Enter")
        self.assertEqual(hook.requests, [])
        self.button("Approve").click()
        expect(page.locator(".bubble.assistant")).to_have_text("re: paid")
        expect(self.button("Stop")).to_be_hidden()
        self.say("more")
        expect(page.get_by_text("Thinking")).to_be_visible()
        self.button("Stop").click()
        expect(page.get_by_role("log")).to_contain_text("Canceled")

    def test_runs_are_filtered_and_paged(self):
        flow = self.flow([])
        for number in range(27):
            self.ask(flow, f"number {number}", session="odd" if number % 2 else "even")
        self.runs(f"agent={flow}&status=completed", 27)
        page = self.visit(f"runs?agent={flow}")
        rows = page.locator("tbody tr")
        expect(rows).to_have_count(25)
        page.get_by_role("link", name="Older").click()
        expect(rows).to_contain_text(["number 1", "number 0"])
        expect(rows).to_have_count(2)
        page.get_by_label("Session").fill("odd")
        page.keyboard.press("Enter")
        expect(rows).to_have_count(13)
        page.get_by_label("Status").select_option("failed")
        page.reload()
        expect(page.get_by_text("No runs match")).to_be_visible()

    def test_a_failed_run_is_found_by_label_and_words_and_retried(self):
        agent = self.agent(self.model([Status(400, "no")], ["second try"]))
        run = self.ask(agent, "walnut", status="failed", labels={"batch": agent, "note": MARKUP})["id"]
        page = self.visit("runs")
        page.get_by_label("Labels").fill(f"batch={agent}, note={MARKUP}")
        page.get_by_label("Search").fill("hazelnut")
        page.keyboard.press("Enter")
        expect(page.get_by_text("No runs match")).to_be_visible()
        page.get_by_label("Search").fill("walnut")
        page.keyboard.press("Enter")
        expect(page.locator("tbody tr")).to_contain_text(['note=<img src="x"><b>'])
        self.visit(f"runs/{run[:8]}")
        expect(page.locator("a.tag")).to_have_text([f"batch={agent}", f"note={MARKUP}"])
        self.button("Retry").click()
        self.button("Retry run").click()
        self.expect_status("Completed")
        page.get_by_role("link", name=run).click()
        self.expect_status("Failed")
        expect(self.button("Retry")).to_have_count(0)

    def test_a_stalled_run_shows_what_differs_and_is_retried(self):
        def deploy(step):
            command = "-m", "meshnode", "worker", f"{ROOT}/Tests/processes/support/operating_agents.py:drifting"
            worker = spawn_python(self.mesh, *command, MESHNODE_NODE=sockets(self.nodes), STEP=step)
            wait_until("the worker is attached", lambda: "serving" in worker.text())
            self.addCleanup(worker.process.terminate)
            return worker.process

        old, run = deploy("first"), self.start("drift", "tag")
        wait_until("the run waits for its signal", lambda: len(self.get(f"/v1/runs/{run}")["steps"]) == 3)
        old.terminate()
        old.wait()
        deploy("<b>second")
        self.request("POST", f"/v1/runs/{run}/signals/go", {"input": None}, status=202)
        self.runs("stalled=true", 1)
        page = self.visit("runs")
        page.get_by_role("link", name="Show stalled runs").click()
        expect(page.locator("tbody tr")).to_have_text([re.compile("Stalled.*first#0")])
        page.locator("a.cover").click()
        self.expect_status("Stalled")
        expect(page.get_by_role("alert")).to_contain_text(re.compile(f"<b>second.*meshnode runs retry {run}"))
        self.button("Retry").click()
        self.button("Retry run").click()
        self.expect_status("Completed")
        expect(page.locator("button.step").first).to_contain_text("copied")

    def test_a_flow_shows_its_progress_and_is_canceled(self):
        gate = self.gate()
        quick = self.agent(self.model(["a"]), "quick")
        slow = self.agent(self.model([gate, "b"], [self.gate()]), "slow")
        layer = [{"all": [{"flow": quick}, {"flow": slow}]}, {"map": "'next'"}]
        run = self.start(self.flow([*layer, *layer, quick]))
        page = self.visit(f"runs/{run}")
        self.expect_graph("quick: Completed", "slow: Running", "quick", "slow", "quick")
        gate.set()
        self.expect_graph("quick: Completed", "slow: Completed", "quick: Completed", "slow: Running", "quick")
        steps = page.locator("button.step")
        expect(steps).to_have_count(8)
        expect(steps.nth(1)).to_contain_text(re.compile(r"model\s*alpha.*18"))
        self.button("Cancel run").click()
        page.get_by_role("dialog").get_by_role("button", name="Cancel run").click()
        self.expect_status("Canceled")
        self.wait_run(run, "canceled")
        steps.first.press("Enter")
        page.locator(".details a").click()
        self.expect_status("Completed")

    def test_a_loop_counts_its_rounds_and_a_branch_that_was_not_taken_stays_plain(self):
        used, unused, last = self.flow({"map": "input + 1"}), self.flow([]), self.flow({"map": "input + 1"})
        body = [
            used,
            {"branch_on": "input < 3", "then": {"map": "{continue: input}"}, "otherwise": {"map": "{done: 0}"}},
        ]
        schema = {"type": "object", "properties": {"start": {"type": "integer"}}}
        flow = [{"map": "start"}, {"loop": body}, {"branch_on": "input", "then": unused, "otherwise": last}]
        page = self.visit(f"agents/{self.flow(flow, input_schema=schema)}")
        page.get_by_role("spinbutton", name="Start").fill("0")
        page.keyboard.press("Enter")
        expect(page.locator(".bubble.assistant")).to_have_text("1")
        page.get_by_role("link", name="View run", exact=True).click()
        self.expect_graph(f"{used}: Completed", unused, f"{last}: Completed")
        expect(page.locator(".times")).to_have_text(["\N{MULTIPLICATION SIGN}3"])

    def test_a_workflow_shows_the_step_that_waits(self):
        steps = [{"name": "draft", "agent": self.flow([])}, {"name": "check", "approval": {}}]
        document = {"apiVersion": "astromesh/v1", "kind": "Workflow", "metadata": {"name": "review"}}
        agent_client.apply(self.nodes, "review", json.dumps({**document, "spec": {"steps": steps}}))
        self.visit(f"runs/{self.start('review')}")
        self.expect_graph("draft (agent): Completed", "check (approval): Needs input")
        self.button("Approve").click()
        self.expect_status("Completed")

    def test_the_inbox_makes_a_form_from_a_schema(self):
        properties = {
            "size": {"enum": ["S", "L"]},
            "count": {"type": "integer", "minimum": 1, "maximum": 2**63 - 1},
            "code": {"type": "string", "pattern": "^[A-Z]+$"},
            "gift": {"type": "boolean"},
            "tags": {"type": "array", "items": {"type": "string"}},
            "to": {"$ref": "#/$defs/place"},
            "note": {"anyOf": [{"type": "string"}, {"type": "null"}]},
        }
        place = {"type": "object", "properties": {"city": {"type": "string"}}}
        schema = {"type": "object", "properties": properties, "required": ["size"], "$defs": {"place": place}}
        child = self.flow({"ask": "What shall we send?", "schema": schema})
        run = self.start(self.flow({"flow": child}))
        form = self.visit("inbox").get_by_role("form", name=f"Question from {child}")
        form.get_by_label("Size").select_option("L")
        form.get_by_label("Gift").select_option("No")
        typed = {"Count": "9007199254740993", "Code": "x", "Tags": "a\nb", "City": "Oslo", "Your name": "ann"}
        for label, text in typed.items():
            form.get_by_label(label).fill(text)
        form.get_by_role("button").click()
        expect(form.get_by_role("alert")).to_contain_text("The answer is invalid")
        form.get_by_label("Code").fill("AB")
        form.get_by_role("button").click()
        expect(form).to_have_count(0)
        answer = {"size": "L", "count": 2**53 + 1, "code": "AB", "gift": False, "tags": ["a", "b"]}
        self.assertEqual(
            self.wait_run(run)["output"], {"input": {**answer, "to": {"city": "Oslo"}}, "by": "ann", "comment": None}
        )

    def test_markup_from_users_models_and_tools_stays_text(self):
        model = self.model([Call("lookup", {"order": 1})], echo)
        agent = self.agent(model, identity={"description": MARKUP}, tools=[webhook_tool(self.webhook([MARKUP]))])
        schema = {"type": "object", "properties": {MARKUP: {"enum": [MARKUP], "description": MARKUP}}}
        flow = self.flow([{"flow": agent}, {"ask": MARKUP, "schema": schema}], description=MARKUP)
        run = self.ask(flow, MARKUP, "input_required", session=MARKUP)
        self.addCleanup(self.cancel, run["id"])
        child = run["steps"][0]["child"]
        for path in ["agents", f"agents/{agent}", f"runs?agent={flow}", f"runs/{run['id']}", f"runs/{child}", "inbox"]:
            main = self.visit(path).get_by_role("main")
            expect(main).to_contain_text(MARKUP)
            expect(main.locator("img, b")).to_have_count(0)

    def test_bad_addresses_and_a_lost_connection_are_explained(self):
        for path, text in [("runs/none", "no run"), ("agents/%zz", "no agent"), ("runs?status=x", "Status is one of")]:
            expect(self.visit(path).get_by_role("alert")).to_contain_text(text)
        expect(self.visit("nothing").get_by_text("There is no such page")).to_be_visible()
        page = self.visit("mesh")
        page.context.set_offline(True)
        expect(page.get_by_text("This node does not answer")).to_be_visible()
        page.context.set_offline(False)
        expect(page.get_by_text("This node does not answer")).to_have_count(0)

    def test_every_page_fits_both_widths_and_dead_letters_are_replayed_and_deleted(self):
        completed, waiting, failed = open_shop(self)
        pages = {
            "mesh": ("mesh", ".node"),
            "agents": ("agents", ".agent"),
            "agent": ("agents/support", ".chat"),
            "flow": ("agents/warranty_claim", ".graph"),
            "runs": ("runs", "tbody"),
            "completed": (f"runs/{completed}", ".graph"),
            "waiting": (f"runs/{waiting}", ".graph"),
            "failed": (f"runs/{failed}", ".told .tries"),
            "inbox": ("inbox", ".question"),
            "deadletters": ("deadletters", ".letter"),
        }
        for name, (path, selector) in pages.items():
            page = self.visit(path)
            expect(page.locator(selector).first).to_be_visible()
            self.check_layout(name)

        def ids():
            return {letter["path"]: letter["id"] for letter in self.get("/v1/deadletters")["dead_letters"]}

        before = ids()
        page.locator(".letter summary").get_by_text("/invoices/1017", exact=True).click()
        expect(page.locator(".letter[open]")).to_contain_text('"total": 649')
        self.button("Delete").click()
        page.get_by_role("dialog").get_by_role("button", name="Delete").click()
        expect(page.locator(".letter")).to_have_count(1)
        page.locator(".letter summary").get_by_text("/invoices/1023", exact=True).click()
        self.button("Replay").click()
        expect(page.get_by_text(f"Replayed {before['/invoices/1023']}")).to_be_visible()
        wait_until("it fails again", lambda: ids().get("/invoices/1023") not in (None, before["/invoices/1023"]))


class Hardware(Browser, ServingCase):
    def test_gpus_are_shown_and_a_model_appears(self):
        page = self.visit("mesh")
        expect(page.locator(".meter", has_text="GPU")).to_have_text([re.compile(f"GPU {n}.*of 80 GiB") for n in "01"])
        self.deploy("small", gpu={"memory": "8GiB"}, replicas={"min": 1, "max": 2})
        expect(page.get_by_role("row").last).to_contain_text("smallModelReadyalpha1 to 2")


if __name__ == "__main__":
    unittest.main()
