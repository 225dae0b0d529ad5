# A support agent with one tool. In this directory, with `ollama serve` running and `ollama pull llama3.2` done:
#   meshnode dev
#   meshnode run support "Where is my order 1042?"
apiVersion: meshnode/v1
kind: Agent
metadata: {name: support}
spec:
  identity: {description: Answers questions about orders.}
  model:
    primary:
      provider: ollama # or openai_compat, with an endpoint that ends in /v1 and perhaps api_key_env
      endpoint: http://127.0.0.1:11434
      model: llama3.2
      timeout: 300
  prompts: {system: You help the customers of a bicycle shop.}
  orchestration: {pattern: react, max_iterations: 5, timeout_seconds: 900}
  tools:
    - name: order_status
      type: exec
      command: [python3, orders.py]
      description: Looks up the status of an order by its number.
      parameters: {type: object, properties: {order: {type: integer}}, required: [order]}
  memory: {conversational: {strategy: sliding_window, max_turns: 20}}
