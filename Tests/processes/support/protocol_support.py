"""What the tests of A2A and MCP share: a node that serves TCP, and the official clients for it."""

import asyncio
import contextlib
import functools
import json
import uuid

from agent_support import AgentCase, webhook_tool
from support import PATIENCE, Mesh

# isort: split
from scripted import Call, echo

META = {
    "io.modelcontextprotocol/protocolVersion": "2026-07-28",
    "io.modelcontextprotocol/clientCapabilities": {"elicitation": {}},
}

INTERFACES = [("JSONRPC", "1.0"), ("HTTP+JSON", "1.0"), ("JSONRPC", "0.3"), ("HTTP+JSON", "0.3")]


def asynchronous(test):
    @functools.wraps(test)
    def run(self):
        asyncio.run(asyncio.wait_for(test(self), 3 * PATIENCE))

    return run


def token_of(node):
    return (node.data / "admin.token").read_text().strip()


def credentials(node):
    return {"Authorization": f"Bearer {token_of(node)}"}


def a2a_message(content, **fields):
    """A request with one text or data part."""
    from a2a.helpers import new_data_part, new_text_part
    from a2a.types import Message, Role, SendMessageRequest

    part = new_text_part(content) if isinstance(content, str) else new_data_part(content)
    fields = {"message_id": str(uuid.uuid4()), **fields}
    return SendMessageRequest(message=Message(role=Role.ROLE_USER, parts=[part], **fields))


@contextlib.asynccontextmanager
async def a2a_client(node, agent, binding="JSONRPC", version="1.0", **config):
    import httpx
    from a2a.client import A2ACardResolver, ClientConfig, ClientFactory

    # Without verification no certificates are loaded, which is slow.
    async with httpx.AsyncClient(headers=credentials(node), trust_env=False, verify=False, timeout=PATIENCE) as http:
        resolver = A2ACardResolver(http, f"{node.addresses['http']}/a2a/{agent}")
        card = await resolver.get_agent_card(http_kwargs={"headers": {"A2A-Version": version}})
        yield ClientFactory(ClientConfig(httpx_client=http, supported_protocol_bindings=[binding], **config)).create(
            card
        )


def each_interface(test):
    """Runs a test once for each interface, with a function that connects to an agent."""

    @functools.wraps(test)
    def run(self):
        for binding, version in INTERFACES:
            connect = functools.partial(a2a_client, self.node, binding=binding, version=version)
            with self.subTest(binding=binding, version=version):
                asynchronous(functools.partial(test, connect=connect))(self)

    return run


async def a2a_send(client, request):
    return [event async for event in client.send_message(request)]


def artifact_text(events):
    """As a client has it that obeys `append`."""
    text = ""
    for update in (event.artifact_update for event in events if event.HasField("artifact_update")):
        text = (text if update.append else "") + "".join(part.text for part in update.artifact.parts)
    return text


async def read_until_text(stream, text):
    events = []
    while artifact_text(events) != text:
        events.append(await anext(stream))
    return events


@contextlib.asynccontextmanager
async def mcp_client(node, mode, **options):
    import httpx2
    import mcp
    from mcp.client.streamable_http import streamable_http_client

    async with httpx2.AsyncClient(headers=credentials(node), trust_env=False, verify=False, timeout=PATIENCE) as http:
        transport = streamable_http_client(f"{node.addresses['http']}/mcp", http_client=http)
        async with mcp.Client(transport, mode=mode, **options) as client:
            yield client


class ProtocolCase(AgentCase):
    """Push notifications and requests for files may go to `localhost` by this name only."""

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        first, *others = cls.node_names
        flags = ["--http", f"{cls.mesh.address}:0", "--push-host", "localhost", "--file-host", "localhost"]
        cls.node = cls.mesh.create(first, *flags)
        cls.nodes = [cls.node, *(cls.mesh.join(name, *flags) for name in others)]
        cls.mesh.wait_settled()

    def approving_agent(self, **spec):
        """Asks the user for approval of a tool call, and then repeats the tool's result."""

        def reply(request):
            return echo(request) if request.body["messages"][-1]["role"] == "tool" else [Call("lookup", {"order": 7})]

        tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True, end_user=True)
        return self.agent(self.model(reply), tools=[tool], **spec)

    def post(self, path, body, headers=None, node=None):
        """The response, whatever its status. Bytes are sent as they are."""
        content = body if isinstance(body, bytes) else json.dumps(body)
        return (node or self.node).request(
            "POST", path, content, {"Content-Type": "application/json", **(headers or {})}
        )

    def post_without_token(self, path):
        import httpx

        return httpx.post(self.node.addresses["http"] + path, json=rpc("ping", id=7), trust_env=False, verify=False)


def rpc(method, params=None, id=1):
    return {"jsonrpc": "2.0", "id": id, "method": method, "params": params or {}}


# A body, and the code and the id of its error.
MALFORMED = [
    (b"{", -32700, None),
    (b'"\xff"', -32700, None),
    (b"[]", -32600, None),
    (b"[" * 100_000, -32600, None),
    (b" " * (2 << 20), -32600, None),
    (b'{"jsonrpc": "1.0", "id": 1, "method": "x"}', -32600, 1),
    (b'{"jsonrpc": "2.0", "id": {}, "method": "x"}', -32600, None),
    (b'{"jsonrpc": "2.0", "id": "a", "method": 5}', -32600, "a"),
    (b'{"jsonrpc": "2.0", "id": 0}', -32600, 0),
    (b'{"jsonrpc": "2.0", "id": 1, "method": "x", "params": []}', -32602, 1),
]
