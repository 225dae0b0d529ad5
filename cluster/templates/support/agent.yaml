apiVersion: meshnode/v1
kind: Agent
metadata: {name: support}
spec:
  identity: {description: Answers questions about orders and refunds them.}
  model:
    # For OpenAI, use {provider: openai, model: gpt-6-luna}, and set OPENAI_API_KEY.
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b"}
  prompts:
    system: You help the customers of a bicycle shop. Look up an order before you refund it. Answer briefly.
  tools:
    - name: order_status
      type: function
    - name: refund
      type: function
      requires_approval: amount > 100
      approval_timeout: 72h
