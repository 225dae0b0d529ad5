"""An actor ends, is erased with its user, and migrates, whether or not its worker is at its leader."""

import itertools
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sdk_support import sockets, spawn_python
from support import PATIENCE, Mesh, MeshCase, wait_until

NUMBERS = itertools.count()
CLIENT = "c" * 32


class Lives(MeshCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.alpha, cls.beta = cls.mesh.create("alpha"), cls.mesh.join("beta")
        cls.mesh.wait_settled()
        cls.start_worker("1")

    def setUp(self):
        """The tests share the mesh."""

    @classmethod
    def start_worker(cls, version):
        source = Path(__file__).with_name("mortal_actors.py")
        environment = {"MESHNODE_NODE": sockets([cls.beta]), "LOG_VERSION": version}
        cls.worker = worker = spawn_python(cls.mesh, "-m", "meshnode", "worker", source, **environment)
        wait_until("the worker is attached", lambda: "serving" in worker.text() or worker.process.poll() is not None)
        assert worker.process.poll() is None, worker.text()

    def stop_worker(self):
        self.worker.process.terminate()
        self.worker.process.wait(PATIENCE)

    def get(self, route):
        response = self.alpha.request("GET", route)
        self.assertEqual(response.status, 200, response.body)
        return response.json

    def led_by(self, node, form="/chats/acme/u{}/main"):
        paths = map(form.format, NUMBERS)
        return next(path for path in paths if self.get(f"/v1/explain{path}").get("leader") == node.name)

    def chats(self):
        return [self.led_by(self.alpha), self.led_by(self.beta)]

    def post(self, verb, path, method, headers=None, **arguments):
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000), **(headers or {})}
        return self.alpha.request("POST", f"/v1/{verb}{path}?method={method}", json.dumps(arguments), headers)

    def call(self, path, method, headers=None, **arguments):
        response = self.post("call", path, method, headers, **arguments)
        self.assertEqual(response.status, 200, response.body)
        return response.json

    def listed(self, prefix):
        return [actor["path"] for actor in self.get(f"/v1/state?prefix={prefix}")["actors"]]

    def dead_letters(self, prefix):
        return self.get(f"/v1/deadletters?prefix={prefix}")["dead_letters"]

    def waiting_run(self, path, text="ask"):
        run = self.call(path, "draft", text=text)
        wait_until("the run asks", lambda: self.get(f"/v1/runs/{run}")["status"] == "input_required")
        return run

    def end_run(self, run, verb):
        response = self.alpha.request("POST", f"/v1/runs/{run}/{verb}", '{"input": true}' if verb == "resume" else None)
        self.assertLess(response.status, 300, response.body)
        wait_until("the run has ended", lambda: self.get(f"/v1/runs/{run}")["status"] in ("completed", "canceled"))

    def test_a_destroyed_actor_leaves_nothing(self):
        for path in self.chats():
            self.call(path, "post", text="hello")
            self.call(path, "remind", first=0, count=3, after=3600)
            self.assertEqual(self.call(path, "close"), ["hello"])
            self.assertEqual((self.listed(path), self.get(f"/v1/state{path}")["records"]), ([], []))
            self.assertEqual(self.call(path, "read"), [[], []])

    def test_timers_beyond_one_turn_go_before_the_next_life_begins(self):
        path = self.led_by(self.alpha)
        for first in 0, 250, 500:
            self.call(path, "remind", first=first, count=250, after=3600)
        self.call(path, "close")
        self.call(path, "remind", first=7, count=1, after=3600)
        records = self.get(f"/v1/state{path}")["records"]
        self.assertEqual([each["name"] for each in records if each["type"] == "timer"], ["t7"])

    def test_waiting_delayed_and_own_messages_reach_a_new_actor(self):
        for path in self.chats():
            self.call(path, "post", text="old")
            self.post("send", path, "post", {"Meshnode-Delay-Ms": "500"}, text="delayed")
            self.call(path, "close", farewell="own")
            wait_until("both have come", lambda path=path: len(self.call(path, "read")[0]) == 2)
            self.assertEqual([sorted(each) for each in self.call(path, "read")], [["delayed", "own"]] * 2)

    def test_each_turn_that_ran_ahead_counts_in_exactly_one_life(self):
        def work(path, number):
            return self.call(path, "close") if number % 20 == 19 else self.call(path, "post", text=str(number)) and []

        for path in self.chats():
            with ThreadPoolExecutor(12) as pool:
                lives = list(pool.map(work, [path] * 110, range(110)))
            lines, rows = self.call(path, "read")
            self.assertEqual(lines, rows)
            seen = sorted(map(int, itertools.chain(lines, *lives)))
            self.assertEqual(seen, [number for number in range(110) if number % 20 != 19])

    def test_callbacks_of_an_ended_life_reach_no_other(self):
        destroyed, deleted = self.chats()
        for path in destroyed, deleted:
            replied, long, canceled = (self.waiting_run(path, text) for text in ("ask", "ask long", "ask"))
            if path == deleted:
                self.succeed(self.alpha.command("state", "delete", path))
            else:
                self.call(path, "close")
            self.call(path, "post", text="new")
            self.end_run(replied, "resume")
            self.end_run(long, "resume")
            self.end_run(canceled, "cancel")
            wait_until("the error is a dead letter", lambda path=path: self.dead_letters(path))
            present = self.waiting_run(path, "ask long")
            self.end_run(present, "resume")
            wait_until("the new life is called back", lambda path=path: len(self.call(path, "read")[0]) > 1)
            self.assertEqual((self.call(path, "read")[0], len(self.dead_letters(path))), (["new", "heard"], 1))

    def test_the_sends_of_the_last_turn_leave_and_bring_nothing_back(self):
        for number, path in enumerate(self.chats()):
            self.call(path, "relay", to=f"last{number}", text="bye", ends=True)
            wait_until("it has arrived", lambda number=number: self.get(f"/v1/state/relays/last{number}")["records"])
            self.call(path, "relay", to=f"last{number}", text="refuse", ends=True)
            wait_until("the error is a dead letter", lambda path=path: self.dead_letters(path))
            wait_until("the actor is not listed", lambda path=path: not self.listed(path))

    def test_a_purge_closes_the_callback_of_a_request(self):
        for number, path in enumerate(self.chats()):
            self.call(path, "request", to=f"purged{number}")
            self.call(path, "close")
            wait_until("it is a dead letter", lambda number=number: self.dead_letters(f"/relays/purged{number}"))
            [letter] = self.dead_letters(f"/relays/purged{number}")
            self.succeed(self.alpha.command("deadletters", "purge", letter["id"]))
            self.assertEqual((self.dead_letters(f"/relays/purged{number}"), self.dead_letters(path)), ([], []))
            self.assertEqual(self.call(path, "read"), [[], []])
        self.succeed(self.alpha.command("partitions", "--verify"))

    def test_a_returned_run_is_found_at_once_and_has_the_actors_user(self):
        for number in range(6):
            run = self.call(f"/chats/caf%C3%A9/r{number}/main", "draft", text="hello")
            self.assertEqual(self.get(f"/v1/runs/{run}")["user"], f"café:r{number}")
        run = self.call("/chats/acme/r/main", "draft", text="hello", user="named")
        self.assertEqual(self.get(f"/v1/runs/{run}")["user"], "named")
        self.assertEqual(self.alpha.request("GET", "/v1/runs/" + "0" * 32).status, 404)

    def test_erasing_a_user_takes_actors_runs_replies_and_dead_letters(self):
        main, closed, other = "/chats/acme/ann/main", "/chats/acme/ann/closed", "/chats/acme/anna/main"
        keyed = [(main, "k", "secret"), (main, "~c.1.1", "slot"), (main, "l", "x" * 5000), (closed, "k", "secret")]
        for path, key, text in [*keyed, (other, "k", "kept")]:
            self.call(path, "post", {"Idempotency-Key": key}, text=text)
        runs = [self.waiting_run(main), self.waiting_run(closed), self.call(main, "draft", text="for bob", user="bob")]
        runs.append(self.call("/relays/desk", "draft", text="for ann", user="acme:ann"))
        kept = self.call(other, "draft", text="kept")
        self.call(closed, "close")
        self.post("send", main, "fail", text="secret")
        wait_until("there is a dead letter", lambda: self.dead_letters(main))
        self.assertIn("secret", self.dead_letters(main)[0]["reason"])

        def logged():
            lines = self.succeed(self.alpha.command("logs", "--all")).stdout.splitlines()
            return [line for line in lines if "it is a dead letter now" in line and main in line]

        wait_until("the node has logged it", logged)
        self.assertNotIn("secret", str(logged()))
        self.succeed(self.alpha.command("state", "set", main, "lines", '["secret"]'))
        wait_until(
            "the runs have ended", lambda: {self.get(f"/v1/runs/{run}")["status"] for run in runs[2:]} == {"completed"}
        )
        self.stop_worker()
        self.addCleanup(self.start_worker, "1")

        self.assertIn("Erased 2 actors, 4 runs", self.succeed(self.alpha.command("users", "erase", "acme:ann")).stdout)
        self.assertEqual((self.listed("/chats/acme/ann"), self.dead_letters("/chats/acme/ann")), ([other], []))
        self.assertEqual(
            [self.alpha.request("GET", f"/v1/runs/{run}").status for run in [*runs, kept]], [404] * 4 + [200]
        )
        for path, key, text in keyed:
            repeat = self.post("call", path, "post", {"Idempotency-Key": key}, text=text)
            self.assertEqual(repeat.status, 404)
            self.assertIn("was erased", repeat.json["error"]["message"])
        self.assertEqual(self.call(other, "post", {"Idempotency-Key": "k"}, text="kept"), "kept")
        audit = json.dumps(self.get("/v1/audit")["entries"])
        self.assertIn("/chats/{tenant}/{customer}/{topic}#", audit)
        self.assertNotIn("acme", audit)

    def send_later(self, path, key):
        headers = {"Meshnode-Delay-Ms": "3600000", "Meshnode-Deadline-Ms": "7200000", "Idempotency-Key": key}
        response = self.post("send", path, "post", headers, text="x")
        self.assertEqual(response.status, 202, response.body)

    def erase(self, customer):
        self.succeed(self.alpha.command("users", "erase", f"acme:{customer}"))
        prefix = f"/chats/acme/{customer}/"
        self.assertEqual((self.listed(prefix), self.dead_letters(prefix)), ([], []))

    def test_erasing_a_user_takes_delayed_messages_and_their_repeats(self):
        topics = "only", "used", "closed", "deleted"
        keys = {f"/chats/acme/dora/{topic}": f"~{CLIENT}.{slot}.1" for slot, topic in enumerate(topics)}
        keys["/chats/acme/dora/plain"] = "k"
        for path, key in keys.items():
            self.send_later(path, key)
        self.call("/chats/acme/dora/used", "postpone", text="own")
        self.call("/chats/acme/dora/closed", "close")
        self.succeed(self.alpha.command("state", "delete", "/chats/acme/dora/deleted"))
        self.erase("dora")
        for path, key in keys.items():
            self.send_later(path, key)
            self.assertEqual(self.get(f"/v1/state{path}")["records"], [])
        self.succeed(self.alpha.command("partitions", "--verify"))

    def test_erasing_a_user_takes_the_key_of_a_batch(self):
        path = "/chats/acme/bert/main"

        def send():
            lines = "\n".join(json.dumps({"$method": "post", "args": {"text": text}}) for text in "ab")
            headers = {"Idempotency-Key": "k", "Meshnode-Batch": "lines"}
            response = self.alpha.request("POST", f"/v1/send{path}", lines, headers)
            self.assertEqual(response.status, 202, response.body)

        send()
        self.assertEqual(self.call(path, "read")[0], ["a", "b"])
        self.erase("bert")
        send()
        self.assertEqual(self.call(path, "read"), [[], []])

    def test_erasing_a_user_leaves_a_slot_that_has_moved_on_to_another_actor(self):
        path = "/chats/acme/sam/main"
        partition = self.get(f"/v1/explain{path}")["partition"]
        lobbies = map("/chats/l{}".format, NUMBERS)
        lobby = next(each for each in lobbies if self.get(f"/v1/explain{each}")["partition"] == partition)
        self.call(path, "post", {"Idempotency-Key": f"~{CLIENT}.9.1"}, text="secret")
        self.call(lobby, "echo", {"Idempotency-Key": f"~{CLIENT}.9.2"}, text="kept")
        self.erase("sam")
        self.assertEqual(self.call(lobby, "echo", {"Idempotency-Key": f"~{CLIENT}.9.2"}, text="kept"), "kept")

    def test_the_sender_of_a_deleted_delayed_message_is_called_back(self):
        for customer in "erased", "deleted":
            path, relay = f"/chats/acme/{customer}/main", f"/relays/{customer}"
            self.call(relay, "remind", customer=customer)
            wait_until("the message waits", lambda path=path: self.get(f"/v1/state{path}")["records"])
            if customer == "erased":
                self.erase(customer)
            else:
                self.succeed(self.alpha.command("state", "delete", path))
            wait_until("the sender has the error", lambda relay=relay: self.call(relay, "read") == ["missed"])

    def test_a_delayed_message_of_a_deleted_actor_to_itself_leaves_nothing(self):
        for path in self.chats():
            self.call(path, "postpone", text="own")
            self.succeed(self.alpha.command("state", "delete", path))
            self.assertEqual((self.listed(path), self.dead_letters(path)), ([], []))

    def test_a_large_state_migrates_and_is_restored(self):
        sizes = {
            self.led_by(self.alpha, "/logs/{}"): 400_000,
            self.led_by(self.beta, "/logs/{}"): 380_000,
            "/logs/s": 1,
        }
        for path, size in sizes.items():
            for name in "abc":
                self.call(path, "fill", name=name, size=size)
            self.refuse(self.alpha.command("state", "restore", path), 4, "no state from before a migration")
        self.stop_worker()
        self.start_worker("2")
        for number, (path, size) in enumerate(sizes.items()):
            if number:
                self.call(path, "fill", name="d", size=0)
            self.assertEqual(self.call(path, "count", letter="X"), 3 * size)
        self.stop_worker()
        self.start_worker("3")
        for path, size in sizes.items():  # This version converts nothing, so the saved keys stay.
            self.call(path, "fill", name="a", size=size)
        self.stop_worker()
        self.start_worker("1")
        for path, size in sizes.items():
            self.assertIn("$version, a, b, c", self.succeed(self.alpha.command("state", "restore", path)).stdout)
            self.assertEqual(self.call(path, "count", letter="x"), 3 * size)
        self.succeed(self.alpha.command("state", "delete", "/logs/s"))
        self.refuse(self.alpha.command("state", "restore", "/logs/s"), 4, "no state from before a migration")
