"""Every route with every role, and with the data of another key and of another namespace.

A new route fails these tests until the table has it.
"""

import io
import re
import tarfile

from access_support import AccessCase
from agent_support import webhook_tool
from scripted import Call, echo

ROLES = ("approver", "observer", "invoker", "worker", "admin")
ANYONE = None
READ, OBSERVE, INVOKE, WORK, ADMIN = ROLES[1:], ("observer", "admin"), ROLES[2:], ROLES[3:], ROLES[4:]
ANSWER = ("approver", *INVOKE)

TABLE = {
    ANYONE: """
        GET /healthz
        GET /readyz
        GET /ui
        GET /ui/%
        GET /ui/callback
        GET /ui/{file}
        GET /v1/login
        POST /v1/login/start
        POST /v1/login/token
        POST /v1/login/end
        GET /a2a/{name}/.well-known/agent-card.json
        GET /.well-known/oauth-protected-resource
        GET /.well-known/oauth-protected-resource/mcp
        GET,POST /v1/channels/whatsapp/webhook
        GET,POST /v1/agents/{name}/channels/{type}/webhook
    """,
    ROLES: """
        GET /v1/whoami
        GET /v1/connect
        GET /v1/runs
        GET /v1/runs/{id}
    """,
    ANSWER: "POST /v1/runs/{id}/resume",
    READ: """
        GET /openapi.json
        GET /v1/usage
        GET,POST /v1/cases
        GET /v1/sessions
        GET /v1/agents
        GET /v1/agents/{name}
        GET /v1/agents/{name}/chain
        GET /v1/agents/{name}/graph
        GET /v1/agents/{name}/files
        GET /v1/agents/{name}/files/**
        GET /v1/agents/{name}/sessions/{session}
        GET /v1/agents/{name}/sessions/{session}/workspace
        GET /v1/agents/{name}/sessions/{session}/workspace/file
        GET /v1/agents/{name}/sessions/{session}/workspace/archive
        GET /v1/agents/{name}/sessions/{session}/workspace/diff
        GET /v1/agents/{name}/sessions/{session}/workspace/versions
        GET /v1/agents/{name}/bases
        GET /v1/agents/{name}/bases/{base}/workspace
        GET /v1/agents/{name}/bases/{base}/workspace/file
        GET /v1/agents/{name}/bases/{base}/workspace/archive
        GET /v1/agents/{name}/bases/{base}/workspace/diff
        GET /v1/agents/{name}/bases/{base}/workspace/versions
        GET /v1/runs/{id}/workspace
        GET /v1/runs/{id}/workspace/file
        GET /v1/runs/{id}/workspace/archive
        GET /v1/runs/{id}/workspace/diff
        GET /v1/runs/{id}/workspace/versions
        GET /v1/runs/{id}/events
        GET /v1/runs/{id}/rows
        GET /v1/runs/{id}/descendants
        GET /v1/runs/{id}/files/{index}
        GET /v1/runs/{id}/retry
        GET /v1/runs/{id}/steps
        GET /v1/runs/{id}/steps/**
        GET /v1/memory/{name}/history/{session}
        GET /v1/memory/{name}/semantic
        GET /v1/memory/{name}/episodic
        GET /v1/models
        GET /v1/models/{name}
        GET /v1/tools
        GET /v1/tools/builtin
        GET /v1/workflows
        GET /v1/workflows/%
        GET /v1/workflows/approvals
        GET /v1/workflows/runs/{id}
        GET /v1/workflows/{name}
        GET /a2a/{name}/tasks
        GET /a2a/{name}/tasks/{id}
        GET,POST /a2a/{name}/tasks/{id}:subscribe
        GET /a2a/{name}/extendedAgentCard
        GET /a2a/{name}/v1/card
        GET /a2a/{name}/v1/tasks
        GET /a2a/{name}/v1/tasks/{id}
        GET,POST /a2a/{name}/v1/tasks/{id}:subscribe
        GET /v1/responses/{id}
    """,
    OBSERVE: """
        GET /metrics
        GET /v1/status
        GET /v1/members
        GET /v1/members/{node}/why
        GET /v1/members/{node}/drain
        GET /v1/capabilities
        GET /v1/settings
        GET /v1/partitions
        GET /v1/events
        GET /v1/serving
        GET /v1/serving/{name}
        GET /v1/actor-types
        GET /v1/workers
        GET /v1/workers/check
        GET /v1/versions
        GET /v1/deploys
        GET /v1/audit
        GET /v1/disk
        GET /v1/rag/pipelines
    """,
    INVOKE: """
        POST /v1/tokens
        POST /v1/agents/{name}/run
        POST /v1/agents/{name}/evaluate
        POST /v1/agents/{name}/batch
        PATCH,DELETE /v1/agents/{name}/sessions/{session}
        POST /v1/agents/{name}/sessions/{session}/rewind
        PUT /v1/agents/{name}/sessions/{session}/workspace
        DELETE /v1/runs/{id}
        POST /v1/runs/{id}/cancel
        POST /v1/runs/{id}/retry
        POST /v1/runs/{id}/signals/{name}
        POST /v1/runs/cancel
        POST /v1/runs/retry
        POST /v1/runs/delete
        GET /v1/ws/agent/{name}
        DELETE /v1/memory/{name}/history/{session}
        DELETE /v1/memory/{name}/episodic
        POST /v1/chat/completions
        POST /v1/embeddings
        POST /v1/completions
        POST /v1/rerank
        POST /v1/audio/transcriptions
        POST /v1/audio/translations
        POST /v1/audio/speech
        POST /v1/messages
        POST /v1/messages/count_tokens
        POST /v1/workflows/{name}/run
        POST /v1/workflows/runs/{id}/resume
        POST /v1/workflows/runs/{id}/approve
        POST /v1/workflows/runs/{id}/reject
        GET,POST /mcp
        POST /a2a/{name}
        POST /a2a/{name}/message:send
        POST /a2a/{name}/message:stream
        POST /a2a/{name}/tasks/{id}:cancel
        GET,POST /a2a/{name}/tasks/{id}/pushNotificationConfigs
        GET,DELETE /a2a/{name}/tasks/{id}/pushNotificationConfigs/{config}
        POST /a2a/{name}/v1/message:send
        POST /a2a/{name}/v1/message:stream
        POST /a2a/{name}/v1/tasks/{id}:cancel
        GET,POST /a2a/{name}/v1/tasks/{id}/pushNotificationConfigs
        GET,DELETE /a2a/{name}/v1/tasks/{id}/pushNotificationConfigs/{config}
        POST /v1/responses
        DELETE /v1/responses/{id}
        POST /v1/responses/{id}/cancel
        POST /agui/{name}
        DELETE /v1/users/{user}
    """,
    WORK: """
        GET /v1/workers/connect
        POST /v1/send/**
        POST /v1/call/**
        GET /v1/watch/**
        GET /v1/events/**
        GET /v1/kv
        GET /v1/states
        GET /v1/exists/**
        GET,PUT,DELETE /v1/kv/**
        GET /v1/artifacts
        GET,PUT,DELETE /v1/artifacts/**
        GET,POST /v1/subjects/**
        POST /v1/rag/query
        PUT,DELETE /v1/agents/{name}/files/**
    """,
    ADMIN: """
        GET /v1/routes
        GET,POST /v1/apikeys
        PATCH,DELETE /v1/apikeys/{name}
        DELETE /v1/projects/{name}
        POST /v1/projects/{name}/versions
        PUT /v1/projects/{name}/versions/{version}
        POST /v1/projects/{name}/rollback
        POST /v1/projects/{name}/switch
        GET /v1/secrets
        PUT,DELETE /v1/secrets/{name}
        GET /v1/schedules
        GET,PUT,DELETE /v1/schedules/{name}
        POST /v1/schedules/{name}/pause
        POST /v1/schedules/{name}/resume
        POST /v1/schedules/{name}/run
        GET,POST /v1/definitions
        GET,DELETE /v1/definitions/{name}
        POST /v1/drafts
        GET,PUT /v1/drafts/{name}
        POST /v1/drafts/{name}/run
        POST /v1/definitions/{name}/restart
        POST /v1/workflows/register
        POST /v1/tools/execute
        POST /v1/agents/{name}/check
        PUT /v1/agents/{name}/version
        POST,DELETE /v1/agents/{name}/bases/{base}
        PUT /v1/agents/{name}/bases/{base}/workspace
        POST /v1/agents/{name}/pause
        POST /v1/agents/{name}/resume
        POST /v1/rag/ingest
        POST /v1/rag/pipelines
        GET /v1/rag/pipelines/{name}
        PUT /v1/rag/pipelines/{name}
        DELETE /v1/rag/pipelines/{name}
        GET,PUT,DELETE /v1/rag/pipelines/{name}/documents
        DELETE /v1/memory/{name}/semantic
        DELETE /v1/agents/{name}/files
        GET /v1/actors
        GET /v1/explain/**
        GET /v1/state
        GET,PATCH,DELETE /v1/state/**
        GET /v1/actor-list
        GET,POST /v1/actors/**
        POST /v1/actor-types/{name}/pin
        GET /v1/tables/**
        GET /v1/export
        POST /v1/import
        GET /v1/deadletters
        GET /v1/deadletters/{id}
        POST /v1/deadletters/replay
        POST /v1/deadletters/purge
        GET /v1/logs
        POST /v1/events
        GET /v1/doctor
        GET /v1/doctor/bundle
        GET /v1/partitions/verify
        GET,POST /v1/keys
        POST /v1/keys/{key}/use
        DELETE /v1/keys/{key}
        POST,DELETE /v1/members/{node}/drain
        POST /v1/members/{node}/evict
        POST /v1/settings
        POST /v1/init
        POST /v1/leave
        POST /v1/recover
        POST /v1/backup
        POST /v1/backup/record
        POST /v1/resume
    """,
}
# A caller with a namespace gets 403 at these, whatever its role.
WHOLE_MESH = """
    GET /metrics
    GET /v1/status
    GET /v1/disk
    GET /v1/members
    GET /v1/members/{node}/why
    GET,POST,DELETE /v1/members/{node}/drain
    POST /v1/members/{node}/evict
    GET /v1/capabilities
    GET,POST /v1/settings
    GET /v1/partitions
    GET /v1/partitions/verify
    GET,POST /v1/events
    GET /v1/serving
    GET /v1/serving/{name}
    GET /v1/deploys
    DELETE /v1/projects/{name}
    POST /v1/projects/{name}/versions
    PUT /v1/projects/{name}/versions/{version}
    POST /v1/projects/{name}/rollback
    POST /v1/projects/{name}/switch
    GET /v1/routes
    GET,POST /v1/apikeys
    PATCH,DELETE /v1/apikeys/{name}
    PUT,DELETE /v1/schedules/{name}
    POST /v1/definitions/{name}/restart
    POST /v1/workflows/register
    POST /v1/tools/execute
    POST /v1/agents/{name}/check
    GET /v1/actors
    GET /v1/explain/**
    GET /v1/state
    GET,DELETE /v1/state/**
    GET /v1/export
    POST /v1/import
    GET /v1/deadletters
    GET /v1/deadletters/{id}
    POST /v1/deadletters/replay
    POST /v1/deadletters/purge
    GET /v1/logs
    GET /v1/doctor
    GET /v1/doctor/bundle
    GET,POST /v1/keys
    POST /v1/keys/{key}/use
    DELETE /v1/keys/{key}
    POST /v1/init
    POST /v1/leave
    POST /v1/recover
    POST /v1/backup
    POST /v1/backup/record
    POST /v1/resume
"""
# A browser's token gets 403 at all others that need credentials.
BROWSERS = """
    POST /v1/agents/{name}/run
    GET /v1/agents/{name}/sessions/{session}
    POST /v1/agents/{name}/sessions/{session}/rewind
    GET /v1/agents/{name}/sessions/{session}/workspace
    GET /v1/agents/{name}/sessions/{session}/workspace/file
    GET /v1/agents/{name}/sessions/{session}/workspace/archive
    GET /v1/agents/{name}/sessions/{session}/workspace/diff
    GET /v1/runs/{id}
    POST /v1/runs/{id}/cancel
    POST /v1/runs/{id}/resume
    GET /v1/runs/{id}/events
    GET /v1/runs/{id}/files/{index}
    GET /v1/runs/{id}/steps
    GET /v1/runs/{id}/steps/**
    GET /v1/runs/{id}/workspace
    GET /v1/runs/{id}/workspace/file
    GET /v1/runs/{id}/workspace/archive
    GET /v1/runs/{id}/workspace/diff
"""


def routes_in(text):
    return [
        (method, path) for methods, path in map(str.split, text.strip().splitlines()) for method in methods.split(",")
    ]


ROUTES = {route: roles for roles, text in TABLE.items() for route in routes_in(text)}
CLOSED = set(routes_in(WHOLE_MESH))
PUT_FILES = ("PUT", "/v1/agents/{name}/sessions/{session}/workspace")
DELETE_SESSION = ("DELETE", "/v1/agents/{name}/sessions/{session}")
WORKSPACE = {"name": "workspace", "type": "builtin"}
# A body with which a route gets as far as looking for its run.
BODIES = {
    "/v1/runs/{id}/resume": {"input": True},
    "/v1/runs/{id}/retry": {},
    "/v1/agents/{name}/sessions/{session}": {"title": "Mine"},
    "/v1/agents/{name}/sessions/{session}/rewind": {"before": "0.0"},
    "/v1/runs/{id}/signals/{name}": {},
    **{f"/v1/runs/{action}": {"status": "input_required"} for action in ("cancel", "retry", "delete")},
}


def filled(path, **values):
    return re.sub(r"\{(\w+)\}", lambda match: values.get(match[1], "x"), path).replace("**", "x").removesuffix("%")


def id_at(path, run):
    return ("resp_" if path.startswith("/v1/responses") else "") + run["id"]


class RouteTable(AccessCase):
    def put_file(self, key: str, agent: str, text: str, query: str = "", status: int = 200) -> None:
        """Puts the file x into the session ann."""
        archive, member = io.BytesIO(), tarfile.TarInfo("x")
        member.size = len(text)
        with tarfile.open(fileobj=archive, mode="w") as writer:
            writer.addfile(member, io.BytesIO(text.encode()))
        self.fetch(key, "PUT", f"/v1/agents/{agent}/sessions/ann/workspace{query}", archive.getvalue(), status)

    def test_the_table_has_exactly_the_routes_of_the_gateway(self):
        served = {(each["method"], each["path"]): each for each in self.get("/v1/routes")["routes"]}
        self.assertEqual(served.keys(), ROUTES.keys())
        for route, roles in ROUTES.items():
            self.assertEqual(served[route]["roles"], roles and list(roles), route)
        self.assertEqual({route for route, each in served.items() if not each["namespaces"]}, CLOSED)
        self.assertEqual({route for route, each in served.items() if each["browsers"]}, set(routes_in(BROWSERS)))

    def test_every_route_with_a_browsers_token_of_an_admin(self):
        self.apply_as(None, "Flow", "chat", {"flow": []})
        token = self.fetch(self.key("admin"), "POST", "/v1/tokens", {"agent": "chat", "session": "x"}).json["token"]
        for (method, path), roles in ROUTES.items():
            if roles is not ANYONE:
                status = 400 if (method, path) in routes_in(BROWSERS) else 403
                self.fetch(token, method, filled(path, name="chat") + "?unknown=1", status=status)

    def test_every_route_with_every_role(self):
        keys = {"no key": None, "a wrong key": "mnk_nobody_" + "0" * 64, **{role: self.key(role) for role in ROLES}}
        for (method, path), roles in ROUTES.items():
            for caller, key in keys.items():
                # A request that is admitted fails at the unknown parameter, so an admin's does not stop the node.
                target = filled(path) + ("" if roles is ANYONE else "?unknown=1")
                with self.subTest(f"{method} {path} with {caller}"):
                    response = self.fetch(key, method, target, status=None)
                    if roles is ANYONE:
                        # A channel refuses a request that lacks its own verify token.
                        self.assertIn(response.status, (403, 404) if "channels" in path else (200, 404), response.body)
                    elif caller in roles:
                        self.assertEqual(response.status, 400, response.body)
                        self.assertIn(b"unknown query parameter", response.body)
                    else:
                        self.assertEqual(response.status, 403 if caller in ROLES else 401, response.body)

    def test_every_route_with_the_run_and_the_session_of_another_key(self):
        model = self.model(echo, [Call("lookup", {"order": 1})], ["Done."])
        tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True)
        agent, owner = self.agent(model, tools=[tool, WORKSPACE], memory={"episodic": {}}), self.key()
        self.put_file(owner, agent, "private words")
        self.run_as(owner, agent, "private words", session="ann")
        run = self.run_as(owner, agent, "private words", session="ann")
        self.assertEqual(run["status"], "input_required")
        listed = f"/v1/runs?agent={agent}"
        self.node.wait_until("both are listed", lambda: len(self.fetch(owner, "GET", listed).json["runs"]) == 2)

        for role in ("invoker", "worker"):
            key = self.key(role)
            for (method, path), roles in ROUTES.items():
                if roles not in (ROLES, READ, ANSWER, INVOKE) or (method, path) == PUT_FILES:
                    continue
                with self.subTest(f"{method} {path} as another {role}"):
                    body = BODIES.get(path, {"approver": "eve"}) if method in ("POST", "PATCH") else None
                    target = filled(path, id=id_at(path, run), name=agent, session="ann")
                    target += "?path=x" if "/workspace" in path else ""
                    target += "?runs=true" if (method, path) == DELETE_SESSION else ""
                    response = self.fetch(key, method, target, body, status=None)
                    self.assertNotIn(b"private words", response.body)
                    if path.endswith("{session}/workspace/versions"):
                        # It describes the session that this key's first put would make.
                        self.assertEqual(response.json["files"], [])
                    elif "{id}" in path or "/sessions/" in path:
                        self.assertEqual(response.status, 404, response.body)
                    else:
                        self.assertNotIn(run["id"].encode(), response.body)
            # Like a run, a put makes a session of the key's own.
            self.put_file(key, agent, "other words")
            self.put_file(key, agent, "other words", f"?owner={self.name_of(owner)}", status=403)

        # None of that has changed anything.
        for root in (f"/v1/agents/{agent}/sessions/ann", f"/v1/runs/{run['id']}"):
            self.assertEqual(self.fetch(owner, "GET", f"{root}/workspace/file?path=x").body, b"private words")
        session = self.fetch(owner, "GET", f"/v1/agents/{agent}/sessions/ann").json
        self.assertEqual((len(session["messages"]), session["running"]), (2, run["id"]))
        self.assertEqual(len(self.fetch(owner, "GET", f"/v1/memory/{agent}/episodic").json["episodes"]), 1)
        self.fetch(owner, "POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        self.assertEqual(self.wait_run(run["id"])["output"], "Done.")

    def test_every_route_with_every_role_of_another_namespace(self):
        owner, agent, pipeline = self.key("admin", namespace="b"), "b-agent", "b-docs"
        model = self.model(echo, [Call("lookup", {"order": 1})], ["Done."])
        tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True)
        memory = {"episodic": {}, "semantic": {"embeddings": self.embeddings()}}
        self.apply_as(owner, "Agent", agent, self.agent_spec(model, tools=[tool, WORKSPACE], memory=memory))
        self.put_file(owner, agent, "private words")
        self.apply_as(owner, "RAGPipeline", pipeline, {"embeddings": self.embeddings()})
        self.apply_as(owner, "Schedule", "b-daily", {"agent": agent, "input": "private words", "every": "300d"})
        self.fetch(owner, "POST", "/v1/rag/ingest", {"pipeline": pipeline, "document": "private words"})
        stored = ["/v1/kv/x", "/v1/artifacts/x", f"/v1/agents/{agent}/files/x?shared=true"]
        for path in stored:
            self.fetch(owner, "PUT", path, "private words")
        self.run_as(owner, agent, "private words", session="ann", user="ann")
        run = self.run_as(owner, agent, "private words", session="ann", user="ann")
        self.assertEqual(run["status"], "input_required")

        names = {"/v1/rag/": pipeline, "/v1/schedules/": "b-daily"}
        queries = {"/v1/definitions": "?kind=all", "/v1/agents/{name}/files": "?shared=true"}
        bodies = {
            **BODIES,
            **{
                f"/v1/rag/{verb}": {"pipeline": pipeline, "query": "words", "document": "x"}
                for verb in ("query", "ingest")
            },
            "/v1/chat/completions": {"model": agent, "messages": [{"role": "user", "content": "hi"}]},
            **{path: {"model": agent, "input": "hi"} for path in ("/v1/responses", "/v1/messages", "/v1/completions")},
            "/v1/agents/{name}/run": {"input": "hi"},
            "/v1/tokens": {"agent": agent, "session": "ann"},
            "/v1/agents/{name}/version": {"version": None},
            **{f"/v1/agents/{{name}}/{action}": {} for action in ("pause", "resume")},
            "/agui/{name}": {"threadId": "t", "runId": "r", "messages": [{"id": "1", "role": "user", "content": "hi"}]},
            "/a2a/{name}": {"jsonrpc": "2.0", "id": 1, "method": "GetTask", "params": {"id": run["id"]}},
        }
        for role in ROLES:
            key = self.key(role, namespace="a")
            for (method, path), roles in ROUTES.items():
                # A subscription does not end; test_access_namespaces.py has subjects.
                if (roles is ANYONE and "a2a" not in path) or (method, path) == ("GET", "/v1/subjects/**"):
                    continue
                name = next((name for start, name in names.items() if path.startswith(start)), agent)
                target = filled(path, id=id_at(path, run), name=name, session="ann", user="ann")
                target += next((query for start, query in queries.items() if path.startswith(start)), "")
                target += "?path=x" if "/workspace" in path else ""
                target += "?runs=true" if (method, path) == DELETE_SESSION else ""
                body = bodies.get(path, {"approver": "eve"}) if method in ("POST", "PUT", "PATCH") else None
                with self.subTest(f"{method} {path} as {role}"):
                    is_closed = (method, path) in CLOSED
                    # If it were admitted, it would fail at the parameter and not stop the node.
                    response = self.fetch(key, method, filled(path) + "?unknown=1" if is_closed else target, body, None)
                    self.assertNotIn(b"private words", response.body)
                    if is_closed or (roles and role not in roles):
                        self.assertEqual(response.status, 403, response.body)
                    elif (method, path) == PUT_FILES:
                        self.put_file(key, agent, "other words", status=404)
                    elif path == "/a2a/{name}":
                        self.assertEqual(response.json["error"]["code"], -32001)
                    elif path == "/a2a/{name}/tasks":
                        self.assertEqual(response.json["tasks"], [])
                    elif path == "/a2a/{name}/v1/tasks":
                        self.assertEqual(response.json, [])
                    elif "{id}" in path or "{name}" in path or path in bodies.keys() - BODIES.keys():
                        # A request without its body or its WebSocket headers fails before it looks for the name.
                        is_complete = path in bodies or (body is None and "/ws/" not in path)
                        self.assertIn(response.status, (404,) if is_complete else (400, 404, 426), response.body)
                    else:
                        for word in (run["id"], agent, pipeline, "b-daily", self.name_of(owner)):
                            self.assertNotIn(word.encode(), response.body)

        # None of that has changed anything.
        session = f"/v1/agents/{agent}/sessions/ann"
        for path in [*stored, session, f"{session}/workspace/file?path=x", f"/v1/memory/{agent}/episodic"]:
            self.assertIn(b"private words", self.fetch(owner, "GET", path).body)
        self.assertEqual(len(self.fetch(owner, "GET", f"/v1/rag/pipelines/{pipeline}/documents").json["documents"]), 1)
        self.assertEqual(len(self.fetch(owner, "GET", "/v1/definitions?kind=all").json["definitions"]), 3)
        self.fetch(self.key("approver", namespace="b"), "POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        self.assertEqual(self.wait_run(run["id"])["output"], "Done.")
