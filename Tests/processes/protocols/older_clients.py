"""Drives a node with `a2a-sdk` 0.3 or `mcp` 1.x, which need their own Python. It prints what it saw as JSON.

Usage: older_clients.py FUNCTION URL TOKEN ARGUMENT...
"""

import asyncio
import json
import sys
import uuid
from typing import Any

import httpx


async def a2a(http: httpx.AsyncClient, url: str, transport: str, approving: str, png: str, push: str) -> dict[str, Any]:
    from a2a import types
    from a2a.client import A2ACardResolver, ClientConfig, ClientFactory

    async def connect(agent: str, streaming: bool) -> Any:
        card = await A2ACardResolver(http, f"{url}/a2a/{agent}").get_agent_card()
        config = ClientConfig(httpx_client=http, streaming=streaming, supported_transports=[transport])
        return ClientFactory(config).create(card)

    async def send(client: Any, text: str, *parts: Any, **fields: Any) -> Any:
        content = [types.Part(root=part) for part in (types.TextPart(text=text), *parts)]
        message = types.Message(message_id=str(uuid.uuid4()), role=types.Role.user, parts=content, **fields)
        last = [event async for event in client.send_message(message)][-1]
        return last[0] if isinstance(last, tuple) else last

    async def failure(call: Any) -> Any:
        try:
            return f"no error: {await call}"
        except Exception as error:
            return error.error.code if hasattr(error, "error") else getattr(error, "status_code", repr(error))

    seen: dict[str, Any] = {}
    client = await connect(approving, streaming=True)
    seen["card"] = (await client.get_card()).name
    task = await send(client, "hello")
    seen["asked"] = task.status.state.value
    config = types.TaskPushNotificationConfig(
        task_id=task.id, push_notification_config=types.PushNotificationConfig(id="first", url=push)
    )
    await client.set_task_callback(config)
    names = types.GetTaskPushNotificationConfigParams(id=task.id, push_notification_config_id="first")
    seen["push"] = (await client.get_task_callback(names)).push_notification_config.url
    task = await send(client, "yes", task_id=task.id, context_id=task.context_id)
    seen["streamed"] = "".join(part.root.text for part in task.artifacts[0].parts)
    found = await client.get_task(types.TaskQueryParams(id=task.id, history_length=1))
    seen["history"] = [message.parts[0].root.text for message in found.history]
    seen["too late"] = await failure(send(client, "more", task_id=task.id))
    seen["missing"] = await failure(client.get_task(types.TaskQueryParams(id="missing")))
    waiting = types.TaskIdParams(id=(await send(client, "hello")).id)
    seen["canceled"] = (await client.cancel_task(waiting)).status.state.value
    seen["canceled again"] = await failure(client.cancel_task(waiting))

    photo = types.FilePart(file=types.FileWithBytes(bytes=png, name="a.png", mime_type="image/png"))
    task = await send(await connect("reverse", streaming=False), "here", photo)
    seen["file"] = task.artifacts[0].parts[1].root.file.bytes
    task = await send(await connect("describe", streaming=False), "hello", metadata={"tier": "gold"})
    seen["metadata"] = task.artifacts[0].parts[0].root.data["tier"]
    seen["reply"] = (await send(await connect("greet", streaming=True), "Ann")).parts[0].root.text
    return seen


async def mcp(http: httpx.AsyncClient, url: str, approving: str, png: str) -> dict[str, Any]:
    from mcp import ClientSession, McpError, types
    from mcp.client.streamable_http import streamable_http_client

    answers, forms, progress = [{"answer": "perhaps"}, {"answer": True}], [], []

    async def elicit(_: Any, params: Any) -> types.ElicitResult:
        forms.append(params.message)
        return types.ElicitResult(action="accept", content=answers[len(forms) - 1])

    async def on_progress(count: float, *_: Any) -> None:
        progress.append(count)

    seen: dict[str, Any] = {}
    async with (
        streamable_http_client(f"{url}/mcp/", http_client=http) as (read, write, _),
        ClientSession(read, write, elicitation_callback=elicit) as session,
    ):
        seen["version"] = (await session.initialize()).protocolVersion
        name = next(tool.name for tool in (await session.list_tools()).tools if tool.title == approving)
        result = await session.call_tool(name, {"input": "hello"}, progress_callback=on_progress)
        seen["text"], seen["progress"] = result.content[0].text, bool(progress)
        seen["asked again"] = ["invalid" in form for form in forms]
        result = await session.call_tool("reflect", {"input": {"type": "image", "mimeType": "image/png", "data": png}})
        seen["image"] = [result.content[0].type, result.content[0].data]
        try:
            await session.call_tool("missing", {})
        except McpError as error:
            seen["missing"] = error.error.code
    return seen


async def main(function: str, url: str, token: str, *arguments: str) -> None:
    headers = {"Authorization": f"Bearer {token}"}
    async with httpx.AsyncClient(headers=headers, trust_env=False, verify=False, timeout=None) as http:
        print(json.dumps(await {"a2a": a2a, "mcp": mcp}[function](http, url, *arguments)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
