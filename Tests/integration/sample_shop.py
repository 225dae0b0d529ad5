"""A bicycle shop whose agents, runs, questions and dead letters fill every page of the dashboard."""

import json
import string
import sys
import time
from pathlib import Path

from scripted import Call, Status

# isort: split
import agent_client

FAILING = """
import json, sys
for line in sys.stdin:
    error = {"code": "ledger_closed", "message": "the ledger for November is closed"}
    print(json.dumps({"id": json.loads(line)["id"], "error": error}), flush=True)
"""
ANSWERS = {
    "support": "Order 1042 left our warehouse this morning, and should arrive on Tuesday.",
    "triage": "Damage in transit; urgent.",
    "orders": "Delivered on 12 December. The courier noted a dented box.",
    "policy": "Covered: the damage was reported within 14 days.",
    "writer": "Dear Ann, we are sorry about the wheel. A new one ships today, with a return label for the old one.",
}


def reply(request):
    role, text = request.contents("system")[0].split()[0], request.contents("user")[-1]
    # Gives the bars of the waterfall a length.
    time.sleep(len(ANSWERS[role]) / 80)
    if "voucher" in text:
        return [Status(401, {"error": {"message": "the API key has expired"}})]
    if "tools" in request.body and request.body["messages"][-1]["role"] == "user":
        return [
            Call("refund", {"order": 977, "amount": 89}) if "back" in text else Call("order_status", {"order": 1042})
        ]
    return [word + " " for word in ANSWERS[role].split()]


def open_shop(case):
    """Returns the ids of a claim that has completed, of one that waits for approval, and of a run that has failed."""
    primary = {"endpoint": f"{case.model(reply).url}/v1", "model": "small", "price": {"input": 30, "output": 150}}
    text = string.Template(Path(__file__).with_name("shop.yaml").read_text()).substitute(
        model=json.dumps({"primary": primary}),
        hook=json.dumps(case.webhook(["shipped"]).url),
        failing=json.dumps([sys.executable, "-c", FAILING]),
    )
    agent_client.apply(case.nodes, "restock", text)
    for order in (1017, 1023):
        case.request("POST", f"/v1/send/invoices/{order}", {"order": order, "total": 649}, status=202)
    case.ask("support", "Where is my order 1042?", session="ann")
    failed = case.ask("support", "Can I pay with a voucher?", "failed", session="bob")
    case.ask("support", "The saddle does not fit. I want my money back.", "input_required", session="carol")
    case.ask("restock", "rear wheels", "input_required")
    claim = {"order": 1042, "complaint": "The rear wheel arrived bent."}
    completed = case.ask("warranty_claim", claim, "input_required")
    case.request("POST", f"/v1/runs/{completed['id']}/resume", {"input": True, "by": "dana"})
    case.wait_run(completed["id"])
    return completed["id"], case.ask("warranty_claim", claim, "input_required")["id"], failed["id"]
