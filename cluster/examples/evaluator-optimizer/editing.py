"""An evaluator-optimizer loop: one agent criticizes a text and another revises it, until the critic is content.

    meshnode dev cluster/examples/evaluator-optimizer
    meshnode run edit "We really utilize a very large number of tools in order to ship."

Both follow a few rules of style, so the example needs no model.
"""

from pydantic import BaseModel

from meshnode import AgentMesh, Context

PLAINER = {"really ": "", "very ": "", "utilize": "use", "in order to": "to", "a large number of": "many"}
MAX_ROUNDS = 5

mesh = AgentMesh()


class Review(BaseModel):
    text: str
    faults: list[str]


@mesh.agent
async def critic(text: str) -> Review:
    """Finds wordy phrases."""
    return Review(text=text, faults=[phrase for phrase in PLAINER if phrase in text])


@mesh.agent
async def reviser(review: Review) -> str:
    """Fixes the faults that a review names."""
    text = review.text
    for phrase in review.faults:
        text = text.replace(phrase, PLAINER[phrase])
    return text


@mesh.agent
async def edit(text: str, ctx: Context) -> str:
    """Revises a text until the critic finds nothing."""
    for number in range(1, MAX_ROUNDS + 1):
        review = await ctx.call(critic, text, returns=Review)
        await ctx.progress({"round": number, "faults": review.faults})
        if not review.faults:
            break
        text = await ctx.call(reviser, review)
    return text


if __name__ == "__main__":
    mesh.run()
