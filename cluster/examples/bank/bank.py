"""Bank accounts with transfers. Orleans solves the same task with a transaction across two grains.

    meshnode dev cluster/examples/bank
    meshnode call /accounts/ann --method transfer --data '{"to": "bob", "amount": 100}'
    meshnode call /accounts/bob --method balance

The withdrawal and the message that deposits the money commit together, and that message arrives exactly once. Unlike
in a transaction, a reader can see the moment in which the money is in neither account.
"""

from pydantic import BaseModel, PositiveInt

from meshnode import Actor, Mesh, MeshError, method

mesh = Mesh()


class Funds(BaseModel):
    balance: int = 1000


@mesh.actor("/accounts/{user}")
class Account(Actor[Funds]):
    @method
    async def balance(self) -> int:
        return self.state.balance

    @method
    async def deposit(self, amount: PositiveInt) -> None:
        self.state.balance += amount

    @method
    async def withdraw(self, amount: PositiveInt) -> None:
        if amount > self.state.balance:
            raise MeshError("no_funds", f"{self.ctx.params['user']} has only {self.state.balance}")
        self.state.balance -= amount

    @method
    async def transfer(self, to: str, amount: PositiveInt) -> None:
        await self.withdraw(amount)
        self.ctx.send(Account.at(to).deposit(amount), on_error=self.me.deposit(amount))


if __name__ == "__main__":
    mesh.run()
