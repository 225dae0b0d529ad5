# The model that replies.py uses. scripts/demo points it at its own server.
apiVersion: meshnode/v1
kind: Agent
metadata: {name: support}
spec:
  model:
    primary:
      provider: ollama # or openai_compat, with an endpoint that ends in /v1 and perhaps api_key_env
      endpoint: http://127.0.0.1:11434
      model: qwen3.5:4b
      timeout: 300
