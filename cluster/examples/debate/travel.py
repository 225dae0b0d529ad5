"""A debate: in each round every advocate sees what was said and makes a point, and a judge decides at the end.

    meshnode dev cluster/examples/debate
    meshnode run debate "What matters to me is comfort and the climate."

The advocates argue from a table of ratings, so the example needs no model.
"""

from collections.abc import AsyncIterator

from pydantic import BaseModel

from meshnode import AgentMesh, Context

RATINGS = {
    "train": {"speed": 3, "price": 3, "comfort": 5, "climate": 5},
    "plane": {"speed": 5, "price": 2, "comfort": 2, "climate": 1},
    "coach": {"speed": 1, "price": 5, "comfort": 2, "climate": 4},
}
ROUNDS = 2

mesh = AgentMesh()


class Point(BaseModel):
    side: str
    topic: str
    rating: int


class Debate(BaseModel):
    wishes: str
    points: list[Point] = []

    def weight(self, topic: str) -> int:
        return 3 if topic in self.wishes.lower() else 1


class Turn(BaseModel):
    side: str
    debate: Debate


@mesh.agent
async def advocate(turn: Turn) -> Point:
    """Makes the strongest point for one side that it has not made yet."""
    ratings, made = RATINGS[turn.side], {point.topic for point in turn.debate.points if point.side == turn.side}
    topic = max(sorted(ratings.keys() - made), key=lambda topic: ratings[topic] * turn.debate.weight(topic))
    return Point(side=turn.side, topic=topic, rating=ratings[topic])


@mesh.agent
async def judge(debate: Debate) -> str:
    """Names the side whose points best meet the traveler's wishes."""
    return max(
        RATINGS, key=lambda side: sum(p.rating * debate.weight(p.topic) for p in debate.points if p.side == side)
    )


@mesh.agent
async def debate(wishes: str, ctx: Context) -> AsyncIterator[str]:
    """Streams a debate about how to travel."""
    state = Debate(wishes=wishes)
    for _ in range(ROUNDS):
        points = await ctx.sequence(
            ctx.call(advocate, Turn(side=side, debate=state), returns=Point) for side in RATINGS
        )
        state.points += points
        for point in points:
            yield f"The {point.side} gets {point.rating} of 5 for {point.topic}.\n"
    yield f"Verdict: take the {await ctx.call(judge, state)}.\n"


if __name__ == "__main__":
    mesh.run()
