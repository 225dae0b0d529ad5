# The definitions of sample_shop.py, which fills in the variables.
apiVersion: meshnode/v1
kind: Agent
metadata: {name: support, version: "1.4.0", labels: {team: care}}
spec:
  identity: {description: "Answers questions about orders, and issues refunds after approval."}
  model: $model
  prompts: {system: support}
  tools:
    - {name: order_status, type: webhook, url: $hook, description: Looks up an order., parameters: {type: object}}
    - {name: refund, type: webhook, url: $hook, description: Pays back., parameters: {type: object}, requires_approval: true}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: triage}
spec:
  identity: {description: Sorts a claim by cause and urgency.}
  model: $model
  prompts: {system: triage}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: orders}
spec:
  identity: {description: Finds the order and its delivery record.}
  model: $model
  prompts: {system: orders}
  tools:
    - {name: order_status, type: webhook, url: $hook, description: Looks up an order., parameters: {type: object}}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: policy, labels: {team: legal}}
spec:
  identity: {description: Checks a claim against the warranty terms.}
  model: $model
  prompts: {system: policy}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: writer}
spec:
  identity: {description: Writes the reply to the customer.}
  model: $model
  prompts: {system: writer}
---
apiVersion: meshnode/v1
kind: Flow
metadata: {name: warranty_claim, labels: {team: care}}
spec:
  description: Checks a claim, asks for approval, and replies to the customer.
  input_schema:
    type: object
    properties:
      order: {type: integer, description: The number on the invoice.}
      complaint: {type: string}
    required: [order, complaint]
  flow:
    - {agent: triage, timeout: 5m}
    - all: [{agent: orders, timeout: 5m}, {agent: policy, timeout: 5m}]
    - approval: Replace the wheel?
    - {agent: writer, timeout: 5m}
---
apiVersion: meshnode/v1
kind: Flow
metadata: {name: restock}
spec:
  description: Asks the buyer what to order, until the amount is enough.
  flow:
    loop:
      - ask: Only 3 rear wheels are left. What should we order?
        timeout: 48h
        schema:
          type: object
          properties:
            supplier: {enum: [Nordic Wheels, Velo Parts]}
            quantity: {type: integer, minimum: 1, description: A pallet holds 24.}
            express: {type: boolean}
          required: [supplier, quantity]
      - branch_on: input.quantity > 9
        then: {map: "{done: input}"}
        otherwise: {map: "{continue: input}"}
---
apiVersion: meshnode/v1
kind: Actor
metadata: {name: invoices}
spec:
  path: /invoices/{key}
  handler:
    exec: {command: $failing}
  retry:
    - {errors: [ledger_closed], backoff: constant, first: 10ms, attempts: 2}
