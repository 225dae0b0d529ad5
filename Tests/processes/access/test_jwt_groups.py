"""A person in several groups gets what each of them grants, and no more."""

import itertools
import json

from access_support import AccessCase
from agent_support import NUMBERS
from jwt_support import AUDIENCE, ISSUER, SIGNERS, public_jwk, token
from support import wait_until

ROLES = ("approver", "observer", "invoker", "worker", "admin")
TEAMS = ("sales", "legal")
# Each of these groups names a role and a namespace.
GROUPS = {f"{role}@{place}": (role, place) for role in ROLES for place in (*TEAMS, "*")}
INBOX = "/v1/runs?status=input_required"


class GroupsCase(AccessCase):
    @classmethod
    def flags(cls):
        keys = cls.mesh.folder / "keys.json"
        keys.write_text(json.dumps({"keys": [public_jwk(SIGNERS["ES256"], "ES256", "ES256")]}))
        claims = ["--jwt-role-claim", "groups", "--jwt-namespace-claim", "groups"]
        return ["--jwt-issuer", ISSUER, "--jwt-audience", AUDIENCE, "--jwt-jwks", keys, *claims]

    def person(self, *groups, **claims):
        return token("ES256", groups=groups, **claims)

    def roles(self, *groups, headers=None, **claims):
        """The main role and then the added ones, each with its namespace. Empty if the token is refused."""
        answer = self.fetch(self.person(*groups, **claims), "GET", "/v1/whoami", status=None, headers=headers)
        if answer.status == 403:
            return []
        held = [answer.json, *answer.json.get("added_roles", [])]
        return [(each["role"], each.get("namespace") or "*") for each in held]


class MappedGroups(GroupsCase):
    @classmethod
    def flags(cls):
        flags = ["--jwt-role", "bosses=admin", "--jwt-role", "staff=invoker", "--jwt-namespace", "floor=sales"]
        for group, (role, place) in GROUPS.items():
            flags += ["--jwt-role", f"{group}={role}", "--jwt-namespace", f"{group}={place}"]
        return [*super().flags(), *flags]

    def flow(self, namespace, steps=None, **rule):
        name = f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", name, {"flow": steps or {"approval": "Pay?", **rule}}, namespace=namespace)
        return name

    def waiting(self, flow, key=None):
        """The id of a run that the index lists as waiting."""
        run = self.run_as(key, flow, "a salary")["id"] if key else self.start(flow, "a salary")
        wait_until("it asks", lambda: run in [each["id"] for each in self.get(f"{INBOX}&agent={flow}")["runs"]])
        return run

    def inbox(self, key, query="", limit=500):
        runs, after = [], ""
        while True:
            page = self.fetch(key, "GET", f"{INBOX}&limit={limit}{query}{after}").json
            self.assertLessEqual(len(page["runs"]), limit)
            runs += page["runs"]
            if not page["next"]:
                return runs
            after = f"&after={page['next']}"

    def answer(self, key, run, status=200, value=True):
        return self.fetch(key, "POST", f"/v1/runs/{run}/resume", {"input": value}, status)

    def test_a_role_holds_only_in_the_namespace_of_its_own_group(self):
        for size, chosen in itertools.product((1, 2, 3), (None, "legal")):
            for groups in itertools.combinations(GROUPS, size):
                granted = {GROUPS[group] for group in groups}
                if chosen:
                    granted = {(role, chosen) for role, place in granted if place in (chosen, "*")}
                highest = max((role for role, _ in granted), key=ROLES.index, default=None)
                places = {place for role, place in granted if role == highest}
                held = self.roles(*groups, meshnode_namespace=chosen)
                self.assertLessEqual(set(held), granted, groups)
                if "*" in places or len(places) == 1:
                    self.assertEqual(held[0], (highest, "*" if "*" in places else places.pop()), groups)
                elif highest in ("approver", "observer"):
                    self.assertLessEqual({(highest, place) for place in places}, set(held), groups)
                else:
                    self.assertEqual(held, [], groups)

    def test_the_header_chooses_the_highest_role_that_holds_in_a_namespace(self):
        for groups in itertools.combinations(GROUPS, 2):
            granted = {GROUPS[group] for group in groups}
            there = [role for role, place in granted if place in ("legal", "*")]
            held = self.roles(*groups, headers={"Meshnode-Namespace": "legal"})
            self.assertEqual(held[:1], [(max(there, key=ROLES.index), "legal")] if there else [], groups)
            self.assertLessEqual(set(held[1:]), {each for each in granted if each[0] in ROLES[:2]}, groups)

    def test_a_person_in_several_namespaces_chooses_one(self):
        eve, flow = self.person("invoker@sales", "invoker@legal"), self.flow("legal", {"map": "input"})
        sales, legal = ({"Meshnode-Namespace": team} for team in TEAMS)
        self.assertIn("legal, sales", self.run_as(eve, flow, status=403)["error"]["message"])
        self.assertEqual(self.fetch(eve, "GET", "/v1/whoami", headers=sales).json["namespaces"], ["legal", "sales"])
        self.run_as(eve, flow, status=404, headers=sales)
        run = self.run_as(eve, flow, headers=legal)
        self.assertEqual(run["owner"], "legal/jwt:ann")
        self.fetch(eve, "GET", f"/v1/runs/{run['id']}", status=404, headers=sales)
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": eve}
        self.refuse(self.mesh.command("agents", environment=client), 1, "MESHNODE_NAMESPACE")
        listed = self.succeed(self.mesh.command("agents", environment={**client, "MESHNODE_NAMESPACE": "legal"}))
        self.assertIn(flow, listed.stdout)
        pinned = self.person("invoker@sales", "invoker@legal", meshnode_namespace="sales")
        for key in self.key(namespace="sales"), self.key("admin"), pinned:
            self.fetch(key, "GET", "/v1/whoami", status=403, headers=legal)
        for name in "other", "*", "":
            self.fetch(eve, "GET", "/v1/whoami", status=403, headers={"Meshnode-Namespace": name})

    def test_two_groups_allow_no_request_that_neither_allows_and_add_reads_and_answers(self):
        reads, others = ["/v1/status", "/v1/audit"], [("GET", "/v1/apikeys", None), ("GET", "/v1/definitions", None)]
        for team in TEAMS:
            flow = self.flow(team)
            run = self.waiting(flow)
            reads += [f"/v1/runs/{run}", f"/v1/runs/{run}/steps", f"/v1/agents/{flow}/files"]
            # Both are refused for their content, but only after the check of access.
            reads += [f"/v1/runs/{run}/resume"]
            others += [("POST", f"/v1/runs/{run}/retry", {})]
        added = [("POST", path, {"input": 7}) if "resume" in path else ("GET", path, None) for path in reads]

        def allowed(*groups):
            key = self.person(*groups)
            found = {each["id"] for each in self.inbox(key)}
            for method, path, body in added + others:
                if self.fetch(key, method, path, body, None).status not in (403, 404):
                    found.add(path)
            return found

        alone = {group: allowed(group) for group in GROUPS}
        self.assertGreaterEqual(alone["admin@*"], {path for _, path, _ in added + others})
        for first, second in itertools.combinations(GROUPS, 2):
            if not self.roles(first, second):
                continue
            both, union = allowed(first, second), alone[first] | alone[second]
            self.assertLessEqual(both, union, (first, second))
            # The lower role is the first. Only the inbox of an observer of another namespace needs `namespace`.
            if GROUPS[first][0] == "approver":
                self.assertEqual(both, union, (first, second))
            if GROUPS[first][0] == "observer":
                self.assertEqual(both & set(reads), union & set(reads), (first, second))

    def test_a_teams_admin_who_approves_everywhere_is_not_the_admin_of_the_mesh(self):
        eve = self.person("admin@sales", "approver@*")
        self.fetch(eve, "GET", "/v1/apikeys", status=403)
        run = self.waiting(self.flow("legal"))
        self.assertNotIn("a salary", json.dumps([self.inbox(eve), self.fetch(eve, "GET", f"/v1/runs/{run}").json]))
        self.fetch(eve, "POST", f"/v1/runs/{run}/cancel", {}, 404)
        self.answer(eve, run)
        self.assertEqual(self.wait_run(run)["steps"][0]["answer"]["credential"], "jwt:ann")

    def test_a_role_without_a_namespace_takes_only_that_of_a_group_without_a_role(self):
        for groups, expected in [
            (["staff", "floor"], [("invoker", "sales")]),
            (["bosses"], []),
            (["bosses", "approver@*"], [("approver", "*")]),
            (["bosses", "floor", "approver@*"], [("admin", "sales"), ("approver", "*")]),
            (["admin@legal", "floor"], [("admin", "legal")]),
        ]:
            self.assertEqual(self.roles(*groups), expected, groups)

    def test_an_added_role_keeps_to_the_rule_of_a_question_and_to_the_patterns(self):
        eve = self.person("invoker@sales", "approver@*")
        own = self.waiting(self.flow("sales", exclude_owner=True), eve)
        self.assertIn("has started the run", self.answer(eve, own, 403).json["error"]["message"])
        self.answer(eve, self.waiting(self.flow("sales", approvers=["cfo"])), 404)
        run = self.waiting(self.flow("legal"))
        limited = self.person("admin@sales", "approver@*", "observer@*", meshnode_agents=["other"])
        listed = [each["id"] for each in self.inbox(limited)]
        self.assertEqual((own in listed, run in listed), (True, False))
        self.answer(limited, run, 404)

    def test_an_invoker_who_observes_reads_its_own_session_and_changes_only_its_own_runs(self):
        eve, flow = self.person("invoker@sales", "observer@*"), self.flow("sales")
        self.run_as(eve, flow, session="s")
        self.fetch(eve, "GET", f"/v1/agents/{flow}/sessions/s")
        run = self.waiting(flow)
        self.assertEqual(self.fetch(eve, "GET", f"/v1/runs/{run}").json["input"], "a salary")
        self.fetch(eve, "POST", f"/v1/runs/{run}/cancel", {}, 404)
        self.answer(eve, run, 404)

    def test_the_inbox_has_its_readers_runs_and_then_the_questions_for_it_in_pages_of_any_size(self):
        clerk = self.key(namespace="sales")
        plain, named = self.flow("sales"), self.flow("sales", approvers=[self.name_of(clerk)])
        own = [self.waiting(flow, clerk) for flow in (plain, named)]
        asked = [self.waiting(flow) for flow in (named, plain, named)][::2]
        for limit in 1, 2, 3, 500:
            runs = self.inbox(clerk, limit=limit)
            self.assertEqual([each["id"] for each in runs], own[::-1] + asked[::-1], limit)
            self.assertEqual([each["input"] for each in runs], ["a salary", "a salary", None, None])
        # Parking changes how a run is listed, so it must not happen between the next two requests.
        wait_until("they are parked", lambda: all("(parked)" in each["waiting_for"] for each in self.inbox(clerk)[:2]))
        self.assertEqual(self.inbox(clerk, "&q=salary"), self.inbox(clerk)[:2])
        self.assertEqual(self.inbox(self.key(namespace="sales")), [])


class GroupsThatAreNamespaces(GroupsCase):
    @classmethod
    def flags(cls):
        return [*super().flags(), "--jwt-role", "sales=admin", "--jwt-role", "legal=invoker"]

    def test_choosing_a_namespace_does_not_carry_a_role_into_it(self):
        for chosen, expected in ("sales", [("admin", "sales")]), ("legal", [("invoker", "legal")]), ("choir", []):
            self.assertEqual(self.roles("sales", "legal", "choir", meshnode_namespace=chosen), expected)
