"""A token bucket for each client, which a timer refills. Durable Objects solve the same task with an alarm.

    meshnode dev cluster/examples/rate-limiter
    meshnode call /limits/ann --method take

The tokens are stored, so a crash or a deploy does not fill a bucket. A full bucket has no timer.
"""

from pydantic import BaseModel

from meshnode import Actor, Mesh, method

CAPACITY, REFILL_TOKENS, REFILL_SECONDS = 10, 5, 60

mesh = Mesh()


class Bucket(BaseModel):
    tokens: int = CAPACITY


@mesh.actor("/limits/{client}")
class Limiter(Actor[Bucket]):
    @method
    async def take(self) -> int:
        """Takes a token, and returns 0. Without a token, it returns the seconds to wait."""
        if self.state.tokens == 0:
            return REFILL_SECONDS
        self.state.tokens -= 1
        self.ctx.set_timer("refill", self.me.refill(), every=REFILL_SECONDS, replace=False)
        return 0

    async def refill(self) -> None:
        self.state.tokens = min(CAPACITY, self.state.tokens + REFILL_TOKENS)
        if self.state.tokens == CAPACITY:
            self.ctx.cancel_timer("refill")


if __name__ == "__main__":
    mesh.run()
