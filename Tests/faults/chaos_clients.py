"""What clients of a chaos run do, and what they write down: the history that `meshsim check` judges."""
import http.client
import json
import random
import threading
import time

# So many of each: few enough that clients meet, many enough that most partitions' leaders have some.
REGISTERS, QUEUES, COUNTERS, INBOXES, PROGRAMS = 8, 8, 8, 32, 4
# Actors in a row, hardly ever two in one partition; and actors that wait.
CHAINS, CHAIN_LENGTH, TIMERS = 3, 4, 3
LONGEST_WAIT_SECONDS = 10
# The clock that timers are set by and the one that they are judged by may part so far meanwhile.
EARLY_SECONDS = 0.02
# What comes out of these was processed.
ENDS = [
    f"/meshnode/queue/{kind}-{key}"
    for kind, count in (("inbox", INBOXES), ("chain", CHAINS), ("timer", TIMERS)) for key in range(count)]
READERS = 4
# A queue is full at 1,000 and refuses more, which nobody who sent it by way of others would hear of.
UNREAD_MAX = 500
CALL_SECONDS = 4
# With an idempotency key a client asks again for so long before it gives up.
STUBBORN_SECONDS = 45


class History:
    """What happened, in the order in which it was over. Times are nanoseconds of one monotonic clock."""

    def __init__(self):
        # What a program does outside of the mesh may be done again; everything else is done once. So two histories.
        self.exactly_once = [{"type": "history", "version": 1, "delivery": "exactly_once"}]
        self.at_least_once = [{"type": "history", "version": 1, "delivery": "at_least_once"}]
        self.lock = threading.Lock()
        self.began = time.monotonic_ns()

    def now(self):
        return time.monotonic_ns() - self.began

    def add(self, line):
        with self.lock:
            self.of(line["object"] if "object" in line else "").append(line)

    def of(self, path):
        return self.at_least_once if path.startswith("/chaos/") else self.exactly_once

    @property
    def lines(self):
        return self.exactly_once + self.at_least_once


class Client(threading.Thread):
    """Does one thing after the other, at whatever node, and writes down what came of it."""

    def __init__(self, chaos, name):
        super().__init__(name=name)
        self.chaos, self.random = chaos, random.Random(f"{chaos.seed} client {name}")
        self.count, self.sent, self.last_seen = 0, {}, {}
        self.failure = None

    def run(self):
        try:
            while not self.chaos.over.wait(self.random.uniform(0, 0.04)):
                self.once()
        except Exception as error:  # a mistake of ours must end the run, not only the thread
            self.failure = error
            self.chaos.over.set()

    def once(self):
        self.random.choice([
            self.register, self.queue, self.counter, self.inbox, self.inbox, self.program, self.chain, self.timer])()

    def unique(self):
        self.count += 1
        return f"{self.name}-{self.count}"

    # One operation each

    def register(self):
        key, draw = self.random.randrange(REGISTERS), self.random.random()
        if draw < 0.5:
            operation = {"read": True}
        elif draw < 0.75:
            operation = {"write": self.unique()}
        else:
            operation = {"cas": [self.last_seen.get(key), self.unique()]}
        answer = self.call("register", key, operation)
        if answer is not None:
            self.last_seen[key] = answer["value"]

    def queue(self):
        operation = {"push": self.unique()} if self.random.random() < 0.5 else {"pop": True}
        self.call("queue", self.random.randrange(QUEUES), operation)

    def counter(self):
        operation = {"add": self.random.randint(1, 9)} if self.random.random() < 0.7 else {"read": True}
        self.call("counter", self.random.randrange(COUNTERS), operation)

    def inbox(self):
        """To a queue that nobody but the reader pops: what it pops was processed once, in that order."""
        path = f"/meshnode/queue/inbox-{self.random.randrange(INBOXES)}"
        self.send(path, lambda message: {"push": message}, end=path)

    def program(self):
        self.send(f"/chaos/{self.random.randrange(PROGRAMS)}", lambda message: message)

    def chain(self):
        """Each actor passes it on to the next, and the last to a queue of the reader."""
        key = self.random.randrange(CHAINS)
        first, *way = [f"/chain/{key}/{place}" for place in range(CHAIN_LENGTH)]
        way.append(f"/meshnode/queue/chain-{key}")
        self.send(first, lambda message: {"object": first, **message, "way": way, "counts": []}, end=way[-1])

    def timer(self):
        """Comes to a queue of the reader after a while: the message is delayed, or its actor sets a timer."""
        key, wait = self.random.randrange(TIMERS), self.random.uniform(0, LONGEST_WAIT_SECONDS)
        path, end, headers = f"/timer/{key}", f"/meshnode/queue/timer-{key}", {}
        if self.is_held_back(end):
            return
        # They come in the order in which they are due, so each is the only one of its client.
        message = {"object": path, "client": self.unique(), "number": 1}
        body = {**message, "to": end, "due": time.monotonic_ns() + int(wait * 1e9)}
        if self.random.random() < 0.5:
            headers["Meshnode-Delay-Ms"] = str(int(wait * 1000) + 1)
        else:
            body["at_ms"] = int((time.time() + wait) * 1000) + 1
        self.ask({"type": "message", **message}, "/v1/send" + path, body, headers)

    def call(self, kind, key, operation, is_stubborn=None):
        path = f"/meshnode/{kind}/{key}"
        line = {"type": kind, "object": path, "client": self.name, "op": operation}
        headers = {"Meshnode-Deadline-Ms": str(CALL_SECONDS * 1000)}
        return self.ask(line, "/v1/call" + path, operation, headers, is_stubborn)

    def send(self, path, body, end=None):
        if end and self.is_held_back(end):
            return
        self.sent[path] = self.sent.get(path, 0) + 1
        message = {"client": self.name, "number": self.sent[path]}
        self.ask({"type": "message", "object": path, **message}, "/v1/send" + path, body(message), {})

    def is_held_back(self, end):
        """Whether its reader has to catch up first; otherwise one more is on its way there."""
        if self.chaos.unread[end] > UNREAD_MAX:
            return True
        self.chaos.unread[end] += 1
        return False

    # Asking

    def ask(self, line, path, body, headers, is_stubborn=None):
        """The answer, if there is one. Every second request may be repeated until its outcome is known."""
        if is_stubborn is None:
            is_stubborn = self.random.random() < 0.5
        headers = {"Meshnode-Sender": self.name, **headers}
        until = 0
        if is_stubborn:
            headers["Idempotency-Key"] = "key-" + self.unique()
            until = time.monotonic() + STUBBORN_SECONDS
        line["call"] = self.chaos.history.now()
        line["tries"] = []
        line["outcome"], answer = self.attempt(path, body, headers, line["tries"])
        while line["outcome"] != "ok" and time.monotonic() < until:
            time.sleep(self.random.uniform(0.02, 0.4))
            outcome, answer = self.attempt(path, body, headers, line["tries"])
            # What is unknown of an earlier try stays so.
            if outcome == "ok" or line["outcome"] == "failed":
                line["outcome"] = outcome
        if line["outcome"] != "unknown":
            line["return"] = self.chaos.history.now()
        if line["outcome"] == "ok" and line["type"] != "message":
            line["answer"] = answer
        self.chaos.history.add(line)
        return answer if line["outcome"] == "ok" else None

    def attempt(self, path, body, headers, tries):
        """Outcome and answer of one request to one node. `tries` keeps what became of each, for people."""
        nodes = self.chaos.mesh.nodes
        if "Meshnode-Delay-Ms" in headers:
            # The clock of whoever is asked says when that is over.
            nodes = [node for node in nodes if node is not self.chaos.astray]
        node = self.random.choice(nodes)
        began = self.chaos.history.now()
        try:
            response = node.request("POST", path, json.dumps(body), headers, timeout=CALL_SECONDS + 2)
            if response.status in (200, 202):
                outcome, answer, reason = "ok", response.json, "ok"
            else:
                error = response.json["error"]
                outcome, answer, reason = "failed" if error["accepted"] == "no" else "unknown", None, f"{error['message']}; accepted: {error['accepted']}"
                self.chaos.refusals[f"{error['accepted']:7} {error['message'].replace(path.removeprefix('/v1/call'), 'PATH')}"] += 1
        except (FileNotFoundError, ConnectionRefusedError) as error:
            outcome, answer, reason = "failed", None, type(error).__name__  # nobody was there to hear it
        except (OSError, ValueError, KeyError, http.client.HTTPException) as error:
            outcome, answer, reason = "unknown", None, repr(error)
        tries.append([node.name, began, self.chaos.history.now(), reason])
        return outcome, answer


class Reader(Client):
    """Pops what arrives where messages end, and notes it as processed. Each end has one reader, so the order is known."""

    def __init__(self, chaos, number):
        super().__init__(chaos, f"reader{number}")
        self.ends = ENDS[number::READERS]

    def once(self):
        """In turns: a queue that fills as fast as it is read must not keep the others waiting until they are full."""
        for path in self.ends:
            for _ in range(32):
                if self.chaos.over.is_set() or not self.pop(path):
                    break

    def empty(self):
        for path in self.ends:
            while self.pop(path):
                pass

    def pop(self, path):
        """False if nothing was there. A pop whose outcome stays unknown would lose a message, so it is repeated under its key until
        it is answered: also after it expired, for an earlier try may still be on its way."""
        headers = {"Idempotency-Key": "key-" + self.unique(), "Meshnode-Deadline-Ms": str(CALL_SECONDS * 1000)}
        deadline, tries = time.monotonic() + self.chaos.patience, []
        while time.monotonic() < deadline:
            outcome, answer = self.attempt("/v1/call" + path, {"pop": True}, headers, tries)
            if outcome == "ok":
                if (message := answer["value"]) is not None:
                    self.note(path, message, tries)
                return message is not None
            time.sleep(0.2)
        raise self.chaos.failure(f"{path} did not answer a pop for {self.chaos.patience} s: {tries[-3:]}")

    def note(self, path, message, tries):
        """What was sent elsewhere and came here in the end says so by its own `object`. Several tries are kept for people: if one of them
        took a message out and another came back, they say where."""
        self.chaos.unread[path] -= 1
        self.chaos.history.add({"type": "processed", "object": path, **message, **({"tries": tries} if tries[1:] else {})})
        for actor, number in message.get("counts", []):
            self.chaos.history.add({"type": "outbox", "source": actor, "destination": path, "number": number})
        if message.get("early", 0) > EARLY_SECONDS:
            self.chaos.troubles.append(f"a timer fired {message['early']:.3f} s early: {json.dumps(message)}")
