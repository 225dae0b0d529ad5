"""Programs list actors, and operators export, import and inspect them with their rows."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import quote

from access_support import AccessCase
from partition_support import PartitionCase
from repair_support import listed, post
from sdk_support import start_worker
from support import wait_until

DIGITS = "12345678901234567890.10"


def state(path: str, key: str, value: Any) -> dict[str, Any]:
    return {"path": path, "type": "state", "key": key, "value": value}


def desk(path: str, count: int = 1, version: str = "2") -> list[dict[str, Any]]:
    return [state(path, "$version", version), state(path, "count", count)]


def rows(path: str, keys: Any, table: str = "notes", value: Any = None) -> list[dict[str, Any]]:
    return [{"path": path, "type": "row", "table": table, "key": key, "value": value or {"at": key}} for key in keys]


def lines(records: list[dict[str, Any]]) -> str:
    return "".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records)


def unnumbered(export: str) -> list[dict[str, Any]]:
    return [{k: v for k, v in json.loads(line).items() if k not in ("n", "last")} for line in export.splitlines()]


class ActorData(AccessCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.nodes.append(cls.mesh.join("beta"))
        cls.mesh.wait_settled()
        start_worker(cls.mesh, [cls.node], Path(__file__).with_name("desk_actors.py"))
        for node in cls.nodes:
            node.wait_until(
                "it has the types", lambda n=node: len(n.request("GET", "/v1/actor-types").json["types"]) == 2
            )
            node.wait_until("the gate is open", lambda n=node: n.request("GET", "/v1/exists/vaults/x").status == 200)

    def load(self, text: str, *flags: str) -> subprocess.CompletedProcess[str]:
        return self.node.command("state", "import", "-", *flags, input=text)

    def export(self, *selection: str) -> str:
        return self.succeed(self.nodes[1].command("state", "export", *selection)).stdout

    def exists(self, path: str) -> bool:
        return self.get("/v1/exists" + path)["exists"]

    def pages(self, pattern: str, limit: int = 1000) -> list[list[dict[str, Any]]]:
        pages, after = [], ""
        while after is not None:
            page = self.get(f"/v1/states?pattern={quote(pattern)}&limit={limit}&after={quote(after)}")
            pages.append(page["actors"])
            after = page["next"]
        return pages

    def test_a_listing_has_each_actor_once_and_in_order(self) -> None:
        paths = [f"/desks/many/{number}" for number in range(700)]
        text = lines([record for number, path in enumerate(paths) for record in desk(path, number)])
        self.assertEqual(self.succeed(self.load(text)).stdout, "700 actors imported\n")
        pages = self.pages("/desks/many/*", 300)
        self.assertEqual([len(page) for page in pages], [300, 300, 100])
        wanted = [
            {
                "path": path,
                "version": 1,
                "code_version": "2",
                "unmigrated": False,
                "state": {"count": paths.index(path)},
            }
            for path in sorted(paths)
        ]
        self.assertEqual([actor for page in pages for actor in page], wanted)
        self.assertEqual([actor["path"] for actor in self.pages("/desks/*/699")[0]], [paths[699]])
        self.assertEqual(self.pages("/desks/*"), [[]])
        self.assertEqual(post(self.nodes[1], "call", paths[5], "add"), 6)
        self.assertEqual(self.pages(paths[5])[0][0]["state"]["count"], 6)
        exported = unnumbered(self.export("--prefix", "/desks/many/"))
        self.assertEqual([each["path"] for each in exported if each["key"] == "count"], sorted(paths))
        for query in "", "pattern=desks", "pattern=/desks/m*/*", "pattern=/meshnode/run/*", "pattern=/a&limit=0":
            self.request("GET", "/v1/states?" + query, status=400)

    def test_state_rows_and_named_timers_make_an_actor_exist(self) -> None:
        timer = {"path": "/desks/kinds/timer", "type": "timer", "name": "a", "due_ms": 2**42, "body": None}
        self.succeed(self.load(lines([*desk("/desks/kinds/state"), *rows("/desks/kinds/row", [1]), timer])))
        self.succeed(self.node.command("send", "/desks/kinds/mail", "--data", '{"$method":"add"}', "--delay", "1h"))
        names = ["row", "state", "timer"]
        self.assertEqual(
            [actor["path"] for actor in self.pages("/desks/kinds/*")[0]], [f"/desks/kinds/{n}" for n in names]
        )
        self.assertEqual(
            [self.exists(f"/desks/kinds/{name}") for name in [*names, "mail", "no"]], [True] * 3 + [False] * 2
        )
        self.refuse(self.load(self.export("/desks/kinds/mail")), 1, "waiting messages", "--drop-messages")

    def test_large_states_are_listed_in_pages_of_bytes(self) -> None:
        huge = [state("/desks/large/a", key, key * 900_000) for key in "xy"]
        self.succeed(self.load(lines(huge + [state(f"/desks/large/b{n}", "text", "b" * 200_000) for n in range(7)])))
        pages = self.pages("/desks/large/*")
        self.assertEqual([len(page) for page in pages], [1, 6, 1])
        self.assertEqual(pages[0][0]["state"], {"x": "x" * 900_000, "y": "y" * 900_000})

    def test_who_may_list(self) -> None:
        self.succeed(self.load(lines([*desk("/desks/rights/a"), state("/vaults/rights", "count", 1)])))
        worker, stranger = self.key("worker"), self.key("admin", namespace="other")
        self.assertEqual(len(self.fetch(worker, "GET", "/v1/states?pattern=/desks/rights/*").json["actors"]), 1)
        for target in "/v1/states?pattern=/vaults/*", "/v1/states?pattern=/*/*", "/v1/exists/vaults/rights":
            self.fetch(worker, "GET", target, status=403)
        self.assertEqual(self.fetch(stranger, "GET", "/v1/states?pattern=/desks/*/*").json["actors"], [])
        for target in "/v1/exists/desks/rights/a", "/v1/tables/desks/rights/a":
            self.fetch(stranger, "GET", target, status=404)

    def test_an_export_comes_back_the_same(self) -> None:
        post(self.node, "call", "/desks/out/timers", "remind")
        keys = [-5, 3, "a", ["a", 1], "é"]
        exact = {**rows("/desks/out/a", [0], "exact")[0], "version": "1", "exact": {"at": "int"}}
        given = [*desk("/desks/out/a"), state("/desks/out/a", "text", "DIGITS"), exact, *rows("/desks/out/a", keys)]
        given += [*desk("/desks/out/long"), *rows("/desks/out/long", range(2100))]
        self.succeed(self.load(lines(given).replace('"DIGITS"', DIGITS)))
        export = self.export("--prefix", "/desks/out/")
        self.assertEqual(export, self.export("/desks/out/a", "/desks/out/long", "/desks/out/timers"))
        self.assertEqual(unnumbered(export.replace(DIGITS, '"DIGITS"'))[: len(given)], given)
        self.assertEqual([each["name"] for each in unnumbered(export) if "name" in each], ["once", "often", "yearly"])
        copy = export.replace("/desks/out/", "/desks/in/")
        self.assertEqual(self.succeed(self.load(copy)).stdout, "3 actors imported\n")
        self.assertEqual(self.export("--prefix", "/desks/in/"), copy)
        self.assertEqual(self.succeed(self.load(copy)).stdout, "0 actors imported, 3 already present\n")
        self.assertIn(DIGITS.encode(), self.node.request("GET", "/v1/states?pattern=/desks/in/a").body)

    def test_a_prefix_selects_built_in_actors_and_no_system_actors(self) -> None:
        self.request("POST", "/v1/call/meshnode/counter/exported", {"add": 1})
        self.assertIn("/meshnode/counter/exported", self.export("--prefix", "/meshnode/counter/"))
        for command in "export", "delete":
            self.refuse(self.node.command("state", command, "--prefix", "/meshnode/run/"), 1, "system actor")

    def test_an_imported_timer_fires(self) -> None:
        timer = {"path": "/desks/due/a", "type": "timer", "name": "a", "due_ms": 1, "body": {"$method": "add"}}
        self.succeed(self.load(lines([*desk("/desks/due/a", 4), timer])))
        wait_until("it has fired", lambda: self.pages("/desks/due/a")[0][0]["state"]["count"] == 5)

    def test_an_import_reports_what_it_refuses_and_takes_the_rest(self) -> None:
        post(self.node, "call", "/desks/bad/exists", "add")
        torn = {**state("/desks/bad/torn", "count", 1), "n": 1, "last": True, "torn": True}
        refusals = {
            "exists with other data": desk("/desks/bad/exists", 9),
            "no actor type": desk("/nothing/a"),
            "built-in": desk("/meshnode/counter/a"),
            "unknown type 'blob'": [*desk("/desks/bad/type"), {"path": "/desks/bad/type", "type": "blob"}],
            "unknown member 'vlaue'": [{**state("/desks/bad/member", "count", 1), "vlaue": 2}],
            "a row's 'table'": rows("/desks/bad/table", [1], "$events"),
            "the key 1.5": rows("/desks/bad/key", [1.5]),
            "two records": rows("/desks/bad/twice", [1, 1]),
            "last record is missing": [{**state("/desks/bad/cut", "count", 1), "n": 1}],
            "some are missing": [{**state("/desks/bad/gap", "count", 1), "n": 2, "last": True}],
            "--allow-torn": [torn],
        }
        text = lines([*desk("/desks/bad/good"), *(record for records in refusals.values() for record in records)])
        result = self.load(
            text + lines(desk("/desks/bad/before")) + '{"path":"/des\n' + lines(desk("/desks/bad/after"))
        )
        self.refuse(result, 1, *refusals, "line 3: /desks/bad/exists", "is not a JSON object")
        self.assertEqual(result.stdout, "1 actor imported, 13 refused, 1 bad line\n")
        found = {actor["path"]: actor["state"]["count"] for actor in self.pages("/desks/bad/*")[0]}
        self.assertEqual(found, {"/desks/bad/exists": 1, "/desks/bad/good": 1})
        self.succeed(self.load(lines([torn]), "--allow-torn"))

    def test_an_interrupted_import_serves_nothing_and_goes_on(self) -> None:
        path = "/desks/half/a"
        records = [{**each, "n": n} for n, each in enumerate([*desk(path, 7), *rows(path, range(2200))], 1)]
        records[-1]["last"] = True
        self.refuse(self.load(lines(records[:1500])), 1, "last record is missing", "takes no turns")
        post(self.node, "send", path, "add")
        wait_until("the actor says why", lambda: "import is unfinished" in (listed(self.node, path).get("stuck") or ""))
        self.assertEqual((self.exists(path), self.pages("/desks/half/*")), (False, [[]]))
        partial = self.node.command("state", "export", "--prefix", "/desks/half/")
        self.refuse(partial, 1, "unfinished import")
        self.assertTrue(json.loads(partial.stdout.splitlines()[-1])["torn"])
        self.refuse(self.load(lines([*desk(path, 8), *rows(path, range(2200))])), 1, "import of other data")
        self.assertEqual(self.succeed(self.load(lines(records))).stdout, "1 actor imported\n")
        self.assertEqual(post(self.node, "call", path, "add"), 9)
        self.assertEqual([each["key"] for each in unnumbered(self.export(path)) if "table" in each], [*range(2200)])

    def test_tables_are_shown_paged_and_counted(self) -> None:
        path = "/vaults/shown"
        self.succeed(self.load(lines([*rows(path, range(300), "log", "x" * 1000), *rows(path, [["a", 1]], "tags")])))
        shown = self.succeed(self.node.command("state", path)).stdout.splitlines()
        self.assertEqual((len(shown), shown[-1]), (7, 'row      tags  ["a",1]  {"at":["a",1]}'))
        self.assertIn(f"meshnode state rows {path} log", shown[5])
        page = self.succeed(self.node.command("state", "rows", path, "log", "--after", "9", "--limit", "2"))
        self.assertEqual([line.split()[0] for line in page.stdout.splitlines()], ["10", "11"])
        self.assertIn("--after='11'", page.stderr)
        first = self.get(f"/v1/tables{path}?table=log&limit=1000")
        second = self.get(f"/v1/tables{path}?table=log&limit=1000&after={first['next']}")
        self.assertEqual(
            ([row["key"] for row in first["rows"] + second["rows"]], second["next"]), ([*range(300)], None)
        )
        (used,) = (row for row in self.get("/v1/disk")["rows"] if (row["name"], row["kind"]) == ("vault", "rows"))
        self.assertEqual(used["count"], 301)
        self.assertTrue(300_000 < used["bytes"] < 330_000, used)

    def test_a_watch_and_a_listing_say_that_a_state_is_not_migrated(self) -> None:
        self.succeed(self.load(lines(desk("/desks/old/a", version="1"))))
        self.succeed(self.load(lines(desk("/desks/old/b"))))
        # The worker may have attached before the mesh could store that its version migrates.
        wait_until("it marks the old state", lambda: self.pages("/desks/old/*")[0][0]["unmigrated"])
        self.assertEqual([actor["unmigrated"] for actor in self.pages("/desks/old/*")[0]], [True, False])
        watch = self.mesh.spawn("state", "watch", "/desks/old/a", node=self.node)
        wait_until("it shows the old state", lambda: watch.text() == '1  {"count":1}  (not migrated yet)\n')
        post(self.node, "call", "/desks/old/a", "add")
        wait_until("it shows the new state", lambda: watch.text().endswith('{"count":2,"text":""}\n'))


class LostLeader(PartitionCase):
    def test_an_import_counts_exactly_though_a_leader_is_lost(self) -> None:
        alpha, _, gamma = self.three()
        self.mesh.wait_replicas()
        self.apply(alpha, "box", "/boxes/{key}", ["cat"])
        for node in self.mesh.nodes:
            node.wait_until("it has the type", lambda n=node: "box" in n.command("get").stdout)
            node.wait_until("the gate is open", lambda n=node: n.request("GET", "/v1/exists/boxes/x").status == 200)
        pieces = [{"path": f"/boxes/{n}", "records": [state(f"/boxes/{n}", "count", n)]} for n in range(8000)]

        def load(some: list[dict[str, Any]]) -> Any:
            return alpha.request("POST", "/v1/import", json.dumps(some), {"Content-Type": "application/json"}).json

        self.assertEqual(load(pieces[:1000]), {"present": [], "refused": []})
        # A leader imports its partitions in their order, so it has most of its work before it after this actor.
        places = [alpha.request("GET", "/v1/explain" + each["path"]).json for each in pieces[1000:1200]]
        first = min((each for each in places if each.get("leader") == gamma.name), key=lambda each: each["partition"])
        with ThreadPoolExecutor(1) as pool:
            result = pool.submit(load, pieces)
            alpha.wait_until(
                "gamma has imported an actor",
                lambda: result.done() or alpha.request("GET", "/v1/exists" + first["path"]).json.get("exists"),
                poll=0.005,
            )
            gamma.process.kill()
            self.assertEqual(result.result()["refused"], [])
            self.assertEqual(len(result.result()["present"]), 1000)
