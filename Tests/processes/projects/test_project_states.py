"""A deploy or a rollback that would hide an actor's stored value fails before it switches."""

from project_support import ProjectCase
from support import wait_until

SOURCE = """
from pydantic import BaseModel
from meshnode import Actor, Mesh, method

mesh = Mesh()

class Wallet(BaseModel):
    {field}: int = 0
    {more}

@mesh.actor("/accounts/{{user}}", version="{version}")
class Account(Actor[Wallet]):
    {migrate}

    @method
    async def add(self, amount: int) -> int:
        self.state.{field} += amount
        return self.state.{field}
"""
TO_CENTS = 'def migrate(self, state, from_version): return {"cents": state["euros"] * 100}'
AUCTION = """
from pydantic import BaseModel
from meshnode import Actor, Mesh, Table, method

mesh = Mesh()

class Lot(BaseModel):
    title: str = ""

class Bid(BaseModel):
    {fields}

@mesh.actor("/auctions/{{id}}", version={version!r})
class Auction(Actor[Lot]):
    bids = Table(int, Bid, migrate={migrate})

    @method
    async def bid(self, bid: Bid) -> list[Bid]:
        self.bids.put(len(await self.bids.list()), bid)
        return [each for _, each in await self.bids.list()]
"""


def files(version: str, field: str, more: str = "", migrate: str = "") -> dict[str, str]:
    source = SOURCE.format(version=version, field=field, more=more, migrate=migrate)
    return {"shop.py": source, "meshnode.deploy.yaml": "replicas: {min: 1}"}


def auction(fields: str, version: str | None = None, migrate: str | None = None) -> dict[str, str]:
    source = AUCTION.format(fields=fields, version=version, migrate=migrate)
    return {"shop.py": source, "meshnode.deploy.yaml": "replicas: {min: 1}"}


class ProjectStates(ProjectCase):
    def add(self, amount: int) -> int:
        return self.request("POST", "/v1/call/accounts/ann?method=add", {"amount": amount})

    def test_a_deploy_may_add_a_field_but_not_drop_it_and_a_rollback_may(self) -> None:
        self.deploy(files("1", "euros"))
        self.assertEqual(self.add(7), 7)
        second = self.deploy(files("2", "euros", 'note: str = ""'))
        self.fail_to_deploy(files("2", "euros"), "stored field 'note'", "with a migrate", f"and runs version {second}")
        self.succeed(self.node.command("rollback", "shop"))
        self.assertEqual(self.add(1), 8)

    def test_a_row_changes_its_fields_only_with_a_migrate_that_stays(self) -> None:
        self.deploy(auction("amount: float"))
        self.request("POST", "/v1/call/auctions/a?method=bid", {"bid": {"amount": 1.5}})
        self.fail_to_deploy(auction("cents: int = 0"), "field 'amount' of the table 'bids'", "the table a migrate")
        self.fail_to_deploy(auction("amount: float; cents: int"), "requires the field 'cents'", "table 'bids'")
        self.deploy(auction("cents: int", "2", 'lambda bid, _: {"cents": round(bid["amount"] * 100)}'))
        self.fail_to_deploy(auction("cents: int", "2"), "no migrate for the table 'bids'", "'amount'")
        bids = self.request("POST", "/v1/call/auctions/a?method=bid", {"bid": {"cents": 200}})
        self.assertEqual(bids, [{"cents": 150}, {"cents": 200}])

    def test_a_table_that_is_declared_again_must_read_its_stored_rows(self) -> None:
        def without_table(version: str) -> dict[str, str]:
            project = auction("amount: float", version)
            return project | {"shop.py": project["shop.py"].replace("bids = Table(int, Bid, migrate=None)", "")}

        self.deploy(auction("amount: float", "1"))
        self.request("POST", "/v1/call/auctions/a?method=bid", {"bid": {"amount": 1.5}})
        self.deploy(without_table("2"))
        self.deploy(auction("amount: float", "3"))
        self.deploy(without_table("4"))
        self.deploy(without_table("5"))
        self.fail_to_deploy(auction("cents: int = 0", "6"), "field 'amount' of the table 'bids'", "the table a migrate")
        self.deploy(auction("cents: int", "6", 'lambda bid, _: {"cents": round(bid["amount"] * 100)}'))
        bids = self.request("POST", "/v1/call/auctions/a?method=bid", {"bid": {"cents": 200}})
        self.assertEqual(bids, [{"cents": 150}, {"cents": 200}])

    def test_a_rollback_across_a_migration_needs_force_and_its_messages_wait(self) -> None:
        self.deploy(files("1", "euros"))
        self.add(1)
        second = self.deploy(files("2", "cents", migrate=TO_CENTS))
        self.assertEqual(self.add(0), 100)
        refused = self.node.command("rollback", "shop")
        self.assertEqual(refused.returncode, 1, refused.stderr)
        for part in "version 2 of the actor account", "version 1 cannot read", "--force", f"runs version {second}":
            self.assertIn(part, refused.stderr)
        self.assertIn("wait", self.succeed(self.node.command("rollback", "shop", "--force")).stderr)
        self.request("POST", "/v1/send/accounts/ann?method=add", {"amount": 5}, status=202)
        wait_until("the message waits", lambda: "newer version 2" in self.node.command("actors", "--stuck").stdout)
        self.succeed(self.node.command("rollback", "shop", second))
        self.assertEqual(self.add(0), 105)
