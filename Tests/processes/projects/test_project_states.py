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


def files(version: str, field: str, more: str = "", migrate: str = "") -> dict[str, str]:
    source = SOURCE.format(version=version, field=field, more=more, migrate=migrate)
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
