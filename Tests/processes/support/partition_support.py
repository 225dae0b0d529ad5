"""A test case for the partitions of several nodes, and load on their actors."""

import threading

from support import PATIENCE, MeshCase, wait_until


class Load:
    """Threads that count, each with a counter of its own: its next answer is known, whatever happens to the mesh.

    Every second call has an idempotency key and is made twice: the second must say what the first said.
    """

    def __init__(self, nodes, threads=4, name="w"):
        self.nodes, self.name = nodes, name
        self.stopped = threading.Event()
        self.counts = [0] * threads
        self.errors = []
        self.threads = [threading.Thread(target=self.guarded, args=(number,)) for number in range(threads)]
        for thread in self.threads:
            thread.start()

    def guarded(self, number):
        try:
            while not self.stopped.is_set():
                self.count(number)
        except Exception as error:  # told by `check`, in the main thread
            self.errors.append(f"counter {self.name}{number} after {self.counts[number]}: {error!r}")

    def count(self, number):
        node = self.nodes[number % len(self.nodes)]
        wanted = self.counts[number] + 1
        key = {"Idempotency-Key": f"{self.name}{number}-{wanted}"} if wanted % 2 else {}
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000), **key}
        for _ in range(2 if key else 1):
            reply = node.request(
                "POST", f"/v1/call/meshnode/counter/{self.name}{number}", '{"add":1}', headers, timeout=PATIENCE + 10
            )
            if (reply.status, reply.body) != (200, b'{"value":%d}' % wanted):
                raise AssertionError(f"{node.name} answers {reply.status} {reply.body!r}, and not {wanted}")
        self.counts[number] = wanted

    def check(self):
        if self.errors:
            raise AssertionError("; ".join(self.errors))

    def wait_more(self, calls):
        """Every counter goes on by so many."""
        wanted = [count + calls for count in self.counts]

        def done():
            self.check()
            return all(count >= goal for count, goal in zip(self.counts, wanted, strict=True))

        wait_until(f"each counter goes on by {calls} from {self.counts}", done)

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join(2 * PATIENCE)
        self.check()
        return self.counts


class PartitionCase(MeshCase):
    def setUp(self):
        super().setUp()
        self.environment = {"NOTES": str(self.mesh.folder / "notes")}

    def three(self):
        nodes = [self.mesh.create("alpha", environment=self.environment)]
        nodes += [self.mesh.join(name, environment=self.environment) for name in ("beta", "gamma")]
        self.mesh.wait_settled()
        return nodes

    def partitions(self, node):
        reply = node.request("GET", "/v1/partitions")
        self.assertEqual(reply.status, 200, reply.body)
        return reply.json

    def leader(self, node, path):
        """The node that leads a path's partition, as `node` knows."""

        def named():
            return node.request("GET", f"/v1/explain{path}").json.get("leader")

        name = node.wait_until(f"{node.name} knows who leads {path}", named)
        return next(each for each in self.mesh.nodes if each.name == name)

    def add(self, node, key, amount=1, headers=None):
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000), **(headers or {})}
        body = f'{{"add":{amount}}}'
        reply = node.request("POST", f"/v1/call/meshnode/counter/{key}", body, headers, timeout=PATIENCE + 10)
        self.assertEqual(reply.status, 200, reply.body)
        return reply.json["value"]
