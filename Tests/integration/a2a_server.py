"""An agent on the official A2A server: it asks for a name, and then greets. Usage: a2a_server.py BINDING VERSION"""

import socket
import sys

import uvicorn
from a2a import types
from a2a.helpers import new_task_from_user_message, new_text_part
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.routes import create_agent_card_routes, create_jsonrpc_routes, create_rest_routes
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from starlette.applications import Starlette


class Greeter(AgentExecutor):
    async def execute(self, context, event_queue):
        task = TaskUpdater(event_queue, context.task_id, context.context_id)
        if context.current_task is None:
            await event_queue.enqueue_event(new_task_from_user_message(context.message))
            await task.requires_input(task.new_agent_message([new_text_part("Your name?")]))
        else:
            await task.start_work()
            await task.add_artifact([new_text_part("Hello, "), new_text_part(context.get_user_input())])
            await task.complete()

    async def cancel(self, context, event_queue):
        await TaskUpdater(event_queue, context.task_id, context.context_id).cancel()


listener = socket.create_server(("127.0.0.1", 0))
url = f"http://127.0.0.1:{listener.getsockname()[1]}"
interface = types.AgentInterface(url=url, protocol_binding=sys.argv[1], protocol_version=sys.argv[2])
card = types.AgentCard(name="greeter", supported_interfaces=[interface])
handler = DefaultRequestHandler(Greeter(), InMemoryTaskStore(), card)
routes = create_agent_card_routes(card) + create_jsonrpc_routes(handler, "/", enable_v0_3_compat=True)
print(url, flush=True)
uvicorn.Server(uvicorn.Config(Starlette(routes=routes + create_rest_routes(handler)), log_level="error")).run(
    [listener]
)
