"""Classifiers for an agent's guardrails, which find people's names, harmful text and topics with small local models.

    pip install torch transformers
    meshnode dev cluster/examples/guardrails
    meshnode run shop "I am Maria Okafor. Where is my parcel?"

The first start downloads three models from Hugging Face, about 800 MB in all. They read English, and run on a CPU.
"""

import re
import threading

from pydantic import BaseModel
from torch import cosine_similarity
from transformers import pipeline

from meshnode import AgentMesh

# A higher score lets more harmful text pass, and a lower one blocks more harmless text.
HARM_SCORE = 0.5
# The least cosine between a text and a topic. Choose it on messages of your own.
TOPIC_SCORE = 0.25

entities = pipeline("token-classification", "dslim/distilbert-NER", aggregation_strategy="first")
toxicity = pipeline("text-classification", "unitary/toxic-bert", top_k=None, function_to_apply="sigmoid")
features = pipeline("feature-extraction", "sentence-transformers/all-MiniLM-L6-v2", return_tensors=True)
# Plain functions run in threads, and a tokenizer serves only one at a time.
models = threading.Lock()

mesh = AgentMesh()


class Check(BaseModel):
    text: str
    topics: list[str] = []


def windows(text: str) -> list[str]:
    """Overlapping parts of up to 400 characters, since a model reads only 512 tokens."""
    parts = re.findall(r"(?s).{1,199}(?:\s|\Z)|.{200}", text)
    pairs = ("".join(parts[start : start + 2]) for start in range(max(1, len(parts) - 1)))
    return [pair for pair in pairs if pair.strip()]


@mesh.agent
def find_names(check: Check) -> list[str]:
    """Lists the names of people in a text."""
    found: set[str] = set()
    for window in windows(check.text):
        with models:
            found |= {window[each["start"] : each["end"]] for each in entities(window) if each["entity_group"] == "PER"}
    return sorted(found)


@mesh.agent
def find_harm(check: Check) -> list[str]:
    """Lists the kinds of harm in a text, such as insult or threat."""
    found: set[str] = set()
    for window in windows(check.text):
        with models:
            found |= {each["label"] for each in toxicity([window])[0] if each["score"] >= HARM_SCORE}
    return sorted(found)


@mesh.agent
def find_topics(check: Check) -> list[str]:
    """Lists those of the rule's topics that are close in meaning to some part of a text."""
    with models:
        parts = [features(window)[0].mean(0) for window in windows(check.text)]
        topics = {topic: features(topic)[0].mean(0) for topic in check.topics}
    return [
        topic
        for topic, vector in topics.items()
        if any(cosine_similarity(vector, part, dim=0) >= TOPIC_SCORE for part in parts)
    ]


if __name__ == "__main__":
    mesh.run()
