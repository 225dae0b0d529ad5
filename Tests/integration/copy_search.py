"""Changes sessions at random while the store fails and nodes are killed. The copy must follow.

COPY_SEEDS=FIRST:COUNT chooses the seeds.
"""

import contextlib
import os
import random
from urllib.parse import quote

from copy_support import SESSIONS, TEXTS, Copied, StoreChecks
from support import Failure

ROUNDS = 16


def change(copied: Copied, chance: random.Random) -> str:
    """Makes a random change to a session, and describes it."""
    owner, session = chance.choice(list(copied.keys)), chance.choice(SESSIONS)
    user = None if session == SESSIONS[0] else f"user of {copied.agent}"
    (action,) = chance.choices(["run", "rewind", "delete", "erase", "clear"], [12, 4, 2, 1, 2])
    questions = [each["id"] for each in copied.view(session, owner)["messages"] if each["role"] == "user"]
    if action == "run" or not questions:
        action = chance.choice(["say", "say", "look", "break", "fail"])
        copied.say(f"{action} {chance.choice(TEXTS)}", session, owner, user)
    elif action == "rewind":
        copied.rewind(chance.choice(questions), session, owner)
    elif action == "delete":
        copied.fetch(owner, "DELETE", copied.path(session) + chance.choice(["?runs=false", "?runs=true"]), status=204)
    elif action == "erase":
        copied.fetch(owner, "DELETE", "/v1/users/" + quote(f"user of {copied.agent}"))
    else:
        copied.fetch(owner, "DELETE", copied.episodes_path(session), status=204)
    return f"{action} in {session!r} of {owner!r}"


class Search(StoreChecks):
    def test_random_changes_and_outages(self) -> None:
        first, count = map(int, os.environ.get("COPY_SEEDS", "1:1").split(":"))
        for seed in range(first, first + count):
            chance, copied, history = random.Random(seed), Copied(self, self.store), []
            outages = chance.sample(range(ROUNDS), 4)
            try:
                for number in range(ROUNDS):
                    # An outage lasts until its changes are answered, so none of them can wait for the store.
                    is_down = number in outages
                    with self.store.outage() if is_down else contextlib.nullcontext():
                        for _ in range(chance.randint(1, 4)):
                            history.append(change(copied, chance) + " in an outage" * is_down)
                        if number == outages[0]:
                            self.crash(node := chance.choice(self.nodes))
                            history.append(f"crash of {node.name}")
                    copied.wait_equal()
            except (AssertionError, Failure) as error:
                error.add_note("\n".join([f"COPY_SEEDS={seed}:1 repeats this:", *history]))
                raise
