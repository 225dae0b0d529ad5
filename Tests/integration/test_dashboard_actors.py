"""The dashboard's page of actors, in Chromium. SCREENSHOTS names a directory for a picture of each part."""

import json
import re
import unittest
from typing import Any
from urllib.parse import quote

from playwright.sync_api import Locator, Page, Route

from browser_support import BrowserCase, expect
from sdk_support import spawn_python, start_worker
from support import wait_until

MARKUP = '<img src="x"><b>bold</b> & </div>'
LARGE = 2**63 - 25
WORKER = '''
import asyncio
from pathlib import Path

from pydantic import BaseModel

from meshnode import Actor, AgentMesh, Context, MeshError, Retry, method

mesh = AgentMesh()


class Wallet(BaseModel):
    balance: int = 0
    notes: list[str] = []
    rates: list[float] = []


@mesh.agent
async def review(amount: int) -> str:
    return f"{amount} is fine"


@mesh.actor("/accounts/{user}", version="2", timeout=600, retry=Retry(attempts=1))
class Account(Actor[Wallet]):
    """A customer's money."""

    def migrate(self, state: dict[str, object], from_version: str | None) -> dict[str, object]:
        return state

    @method
    async def credit(self, amount: int, note: str = "") -> int:
        """Adds to the balance."""
        self.state.balance += amount
        self.state.notes += [note] if note else []
        return self.state.balance

    @method
    async def debit(self, amount: int, note: str = "") -> int:
        if amount > self.state.balance:
            raise MeshError("no_funds", f"the balance is too low for {note}", hint="credit it first")
        self.state.balance -= amount
        return self.state.balance

    @method
    async def audit(self) -> None:
        self.ctx.set_timer("interest", self.me.credit(1), after=7200)
        self.ctx.start(review, self.state.balance)

    @method
    async def collect(self, user: str) -> None:
        self.ctx.send(Account.at(user).divide(0), on_error=self.me.credit(0, "unpaid"))

    @method
    async def divide(self, by: int) -> int:
        return self.state.balance // by

    @method
    async def hang(self, unless: str) -> None:
        if not Path(unless).exists():
            Path(f"{unless}.began").touch()
            await asyncio.Event().wait()


@mesh.actor("/parcels/{depot}/{number}")
class Parcel(Actor[Wallet]):
    @method
    async def insure(self, amount: int) -> None:
        self.state.balance = amount


@mesh.actor("/printers/{name}", retry=Retry(attempts=10, delay=300))
class Printer(Actor[Wallet]):
    @method
    async def warm_up(self) -> None:
        self.state.notes = ["warm"]

    @method
    async def print_page(self) -> None:
        if not Path("paper").exists():
            raise OSError("no paper <b>at all</b>")
        self.state.balance += 1


@mesh.agent
async def refund(user: str, ctx: Context) -> int:
    return await ctx.call(Account.at(user).credit(7, "refund"))
'''
TEAM_WORKER = """
from dataclasses import dataclass

from meshnode import Actor, AgentMesh, method

mesh = AgentMesh()


@dataclass
class Count:
    value: int = 0


@mesh.actor("/tallies/{name}")
class Tally(Actor[Count]):
    @method
    async def add(self) -> None:
        self.state.value += 1
"""


class Actors(BrowserCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        (cls.mesh.folder / "bank.py").write_text(WORKER)
        start_worker(cls.mesh, cls.nodes, "bank.py")

    def call(self, path: str, method: str, **arguments: Any) -> Any:
        return self.request("POST", f"/v1/call{path}?method={method}", arguments)

    def send(self, path: str, method: str, **arguments: Any) -> None:
        self.request("POST", f"/v1/send{path}?method={method}", arguments, status=202)

    def stored(self, path: str) -> dict[str, Any]:
        records = self.get(f"/v1/state{path}")["records"]
        return {each["key"]: each["value"] for each in records if each["type"] == "state"}

    def open(self, path: str) -> Page:
        return self.visit(f"actors/{quote(path, safe='')}")

    def card(self, title: str) -> Locator:
        return self.page.locator("section.card", has=self.page.get_by_role("heading", name=title, exact=True))

    def shown(self, key: str) -> Locator:
        return self.card("State").locator(f'[data-key="{key}"] .value')

    def submit(self, method: str, **arguments: object) -> Locator:
        """Calls a method with its form, and returns the place of the outcome."""
        form = self.page.get_by_role("form", name=method)
        if not form.is_visible():
            self.card("Methods").locator("summary").get_by_text(method, exact=True).click()
        for name, value in arguments.items():
            form.get_by_label(name).fill(str(value))
        self.button(f"Call {method}").click()
        return form.get_by_role("status")

    def confirm(self, verb: str) -> None:
        self.page.get_by_role("dialog").get_by_role("button", name=verb, exact=True).click()

    def look(self, name: str) -> None:
        """The page fits both widths, and has made no element of a value."""
        self.check_layout(name)
        expect(self.page.get_by_role("main").locator("img, b")).to_have_count(0)

    def test_tables_are_paged_and_an_old_state_is_marked(self) -> None:
        path = "/accounts/imported"
        records = [{"type": "state", "key": "$version", "value": "1"}, {"type": "state", "key": "balance", "value": 3}]
        records += [{"type": "row", "table": "log", "key": key, "value": MARKUP, "version": "1"} for key in range(30)]
        records += [{"type": "row", "table": "tags", "key": ["a", 1], "value": LARGE, "version": "2"}]
        self.assertEqual(self.request("POST", "/v1/import", [{"path": path, "records": records}])["refused"], [])
        self.open(path)
        expect(self.card("State")).to_contain_text("This state is not migrated yet")
        keys = self.card("Tables").locator("tbody code")
        expect(keys).to_have_text([str(key) for key in range(25)])
        expect(self.card("Tables")).to_contain_text("As version 1 stored it")
        expect(self.card("Mailbox")).to_contain_text("None.")
        self.look("actor-tables")
        self.button("Next").click()
        expect(keys).to_have_text([str(key) for key in range(25, 30)])
        self.button("tags").click()
        expect(keys).to_have_text(['["a",1]'])
        expect(self.card("Tables")).to_contain_text(str(LARGE))
        self.call(path, "credit", amount=1)
        expect(self.card("State")).not_to_contain_text("not migrated")

    def test_types_lead_to_paths_which_are_paged_and_searched(self) -> None:
        paths = [f"/parcels/north/{number:02}" for number in range(52)]
        for path in [*paths, "/parcels/south/1"]:
            self.call(path, "insure", amount=1)
        page = self.visit("actors")
        expect(page.get_by_role("row", name="parcel")).to_contain_text(re.compile("{number}.*insure.*1 worker"))
        self.look("actor-types")
        page.get_by_role("link", name="parcel").click()
        links = page.locator("tbody a")
        expect(links).to_have_text(paths[:50])
        self.look("actor-paths")
        self.button("Next").click()
        expect(links).to_have_text([*paths[50:], "/parcels/south/1"])
        page.reload()
        expect(links).to_have_count(3)

        for prefix, found in {"north/5": paths[50:], "/parcels/s": ["/parcels/south/1"], "/accounts/": []}.items():
            page.get_by_label("Path prefix").fill(prefix)
            page.keyboard.press("Enter")
            expect(links).to_have_text(found)

    def test_an_actor_that_is_not_active_is_found_by_its_data(self) -> None:
        self.request("PATCH", "/v1/state/accounts/idle", {"set": {"balance": 3}}, {"If-Match": '"0"'})
        page = self.visit("actors/account?prefix=idle")
        page.get_by_role("link", name="/accounts/idle").click()
        expect(self.shown("balance")).to_have_text("3")
        expect(page.locator("h1 .badge")).to_have_text("Idle")

    def test_methods_show_replies_refusals_and_faults_and_the_state_follows(self) -> None:
        user = "Zoë (a/b)?#%41"
        path = f"/accounts/{quote(user, safe='')}"
        page = self.visit("actors/account")
        page.get_by_label("user", exact=True).fill(user)
        self.button("Open actor").click()
        expect(page.locator("h1")).to_contain_text(path)
        expect(self.card("State")).to_contain_text("Nothing is stored")

        expect(self.submit("credit", amount=LARGE, note=MARKUP)).to_have_text(f"Reply{LARGE}")
        expect(self.shown("balance")).to_have_text(str(LARGE))
        self.assertEqual(self.stored(path), {"$version": "2", "balance": LARGE, "notes": [MARKUP], "rates": []})
        refusal = f"Refused: no_fundsthe balance is too low for {MARKUP} credit it first"
        expect(self.submit("debit", amount=LARGE + 1, note=MARKUP)).to_contain_text(refusal)
        expect(self.submit("divide", by=0)).to_contain_text(re.compile("Failed: handler_failed.*ZeroDivision", re.S))
        self.call(path, "debit", amount=1)
        expect(self.shown("balance")).to_have_text(str(LARGE - 1))

        expect(self.submit("audit")).to_have_text("Replynull")
        expect(self.card("Timers")).to_contain_text(re.compile("interest.*credit.*in [12] h", re.S))
        expect(self.card("Runs that it has started")).to_contain_text(re.compile("review.*Completed"))
        self.look("actor")
        self.card("Runs that it has started").get_by_role("link").click()
        self.expect_status("Completed")
        page.get_by_role("link", name=path).click()
        expect(self.shown("balance")).to_have_text(str(LARGE - 1))

    def test_a_call_whose_answer_was_lost_has_its_effect_once(self) -> None:
        def lose(route: Route) -> None:
            route.fetch()
            route.abort()

        page = self.open("/accounts/once")
        page.route("**/v1/call/**", lose, times=1)
        expect(self.submit("credit", amount=5)).to_contain_text("This node does not answer")
        expect(self.submit("credit")).to_have_text("Reply5")
        expect(self.submit("credit")).to_have_text("Reply10")

    def test_an_edit_is_validated_and_overwrites_no_change_that_was_not_seen(self) -> None:
        path = "/accounts/edited"
        self.call(path, "credit", amount=1, note="first")
        page = self.open(path)
        dialog, editor = page.get_by_role("dialog"), page.get_by_label("Value as JSON")
        self.button("Edit balance").click()
        editor.fill('"many"')
        self.confirm("Save")
        expect(dialog.get_by_role("alert")).to_contain_text("balance")
        self.call(path, "credit", amount=1)
        expect(self.shown("balance")).to_have_text("2")
        editor.fill(str(LARGE))
        self.confirm("Save")
        expect(dialog).to_contain_text(re.compile("Nothing was saved.*Its value now2"))
        self.assertEqual(self.stored(path)["balance"], 2)
        self.look("actor-edit")
        self.confirm("Save")
        expect(self.shown("balance")).to_have_text(str(LARGE))
        self.assertEqual(self.call(path, "credit", amount=1), LARGE + 1)
        expect(self.shown("balance")).to_have_text(str(LARGE + 1))

        self.button("Delete rates").click()
        self.confirm("Delete")
        expect(self.shown("rates")).to_have_count(0)
        self.assertNotIn("rates", self.stored(path))
        self.button("Add key").click()
        editor.fill("[1.0]")
        for key in ("notes", "rates"):
            dialog.get_by_label("Key").fill(key)
            self.confirm("Save")
        expect(self.shown("rates")).to_have_text("[ 1.0 ]")
        self.assertEqual(json.dumps([self.stored(path)[key] for key in ("notes", "rates")]), '[["first"], [1.0]]')

    def hang(self, user: str) -> Page:
        """Opens an actor whose turn hangs, unless it begins when a file with the user's name exists."""
        path = f"/accounts/{user}"
        self.send(path, "hang", unless=user)
        self.send(path, "credit", amount=4)
        wait_until("the turn begins", (self.mesh.folder / f"{user}.began").exists)
        page = self.open(path)
        expect(self.card("Mailbox").locator("summary")).to_contain_text(["hang", "credit"])
        expect(page.get_by_text("Running for")).to_be_visible()
        return page

    def test_a_hung_turn_is_retried(self) -> None:
        self.hang("retried")
        (self.mesh.folder / "retried").touch()
        self.button("Retry").click()
        self.confirm("Retry")
        expect(self.shown("balance")).to_have_text("4")
        expect(self.button("Retry")).to_have_count(0)

    def test_a_skipped_message_becomes_a_dead_letter(self) -> None:
        page = self.hang("skipped")
        self.button("Skip").click()
        self.confirm("Go back")
        self.assertEqual(self.stored("/accounts/skipped"), {})
        self.button("Skip").click()
        expect(page.get_by_role("dialog")).to_contain_text("hang")
        self.confirm("Skip")
        expect(self.shown("balance")).to_have_text("4")
        expect(self.card("Dead letters")).to_contain_text("hang")
        page.get_by_role("link", name="Open in Dead letters").click()
        page.locator(".letter summary").click()
        expect(self.button("Replay")).to_be_visible()
        page.get_by_role("link", name="/accounts/skipped").click()
        expect(self.shown("balance")).to_have_text("4")

    def test_a_failing_actor_is_found_as_stuck_and_a_retry_ends_its_pause(self) -> None:
        self.call("/printers/fine", "warm_up")
        self.send("/printers/jammed", "print_page")
        page = self.visit("actors/printer")
        expect(page.locator("tbody a")).to_have_text(["/printers/fine", "/printers/jammed"])
        page.get_by_label("Show").select_option("Only stuck ones")
        expect(page.locator("tbody a")).to_have_text(["/printers/jammed"])
        page.get_by_role("link", name="/printers/jammed").click()
        expect(page.locator("h1 .badge")).to_have_text("Stuck")
        expect(page.locator(".facts")).to_contain_text(re.compile("has failed.*no paper <b>at all</b>", re.S))
        self.look("actor-stuck")
        (self.mesh.folder / "paper").touch()
        self.button("Retry").click()
        expect(self.shown("balance")).to_have_text("1")

    def test_a_letter_whose_sender_was_told_offers_no_replay(self) -> None:
        self.call("/accounts/shop", "collect", user="debtor")
        page = self.visit("deadletters?prefix=/accounts/debtor")
        page.locator(".letter summary").click()
        expect(page.locator(".letter")).to_contain_text(re.compile("Methoddivide.*cannot be replayed", re.S))
        expect(page.locator(".letter").get_by_role("button")).to_have_text(["Delete"])

    def test_a_run_links_to_the_actor_that_it_has_called(self) -> None:
        run = self.ask("refund", "cy")
        page = self.visit(f"runs/{run['id']}")
        page.locator("button.step", has_text="credit").click()
        expect(page.locator(".details")).to_contain_text(re.compile("Methodcredit.*Argumentsamount7.*Reply7"))
        self.look("actor-step")
        page.get_by_role("link", name="/accounts/cy").click()
        expect(self.shown("balance")).to_have_text("7")

    def key(self, role: str, **fields: str) -> str:
        return str(self.request("POST", "/v1/apikeys", {"name": role, "role": role, **fields}, status=201)["key"])

    def test_an_observer_sees_the_types_and_no_way_into_an_actor(self) -> None:
        self.sign_in(self.key("observer"))
        self.page.get_by_role("link", name="Actors").click()
        expect(self.page.get_by_role("row", name="account")).to_be_visible()
        expect(self.page.get_by_role("main").get_by_role("link")).to_have_count(0)
        page = self.open("/accounts/ann")
        expect(page.get_by_role("alert")).to_contain_text("Your key does not allow this")
        expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)

    def test_a_teams_admin_calls_and_repairs_only_its_own_actors(self) -> None:
        (self.mesh.folder / "team.py").write_text(TEAM_WORKER)
        access = {"MESHNODE_NODE": self.origin, "MESHNODE_API_KEY": self.key("worker", namespace="a")}
        spawn_python(self.mesh, "-m", "meshnode", "worker", "team.py", **access)
        self.sign_in(self.key("admin", namespace="a"))
        expect(self.visit("actors").locator("tbody strong")).to_have_text(["tally"])
        page = self.open("/tallies/one")
        expect(self.submit("add")).to_have_text("Replynull")
        self.button("Edit value").click()
        page.get_by_label("Value as JSON").fill("8")
        self.confirm("Save")
        expect(self.shown("value")).to_have_text("8")
        expect(page.get_by_role("main").locator("h2")).to_have_text(
            ["State", "Methods", "Mailbox", "Timers", "Runs that it has started"]
        )
        expect(page.get_by_role("alert")).to_have_count(0)
        expect(self.visit("actors/tally").locator("tbody a")).to_have_text(["/tallies/one"])
        expect(self.open("/accounts/ann").get_by_role("alert")).to_contain_text("has no actor at")

    def test_a_path_that_names_no_actor_is_explained(self) -> None:
        expect(self.visit("actors/none").get_by_role("alert")).to_contain_text("There is no actor type none")
        expect(self.open("/accounts//x").get_by_role("alert")).to_contain_text("a segment is empty")
        expect(self.open("/accounts/%2e%2E").get_by_role("alert")).to_contain_text("cannot reach this actor")


if __name__ == "__main__":
    unittest.main()
