apiVersion: meshnode/v1
kind: Agent
metadata: {name: classify}
spec:
  identity: {description: Labels a support ticket.}
  model:
    # For OpenAI, use {provider: openai, model: gpt-6-luna}, and set OPENAI_API_KEY.
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b"}
  prompts:
    system: Label the support ticket. It is urgent if the customer cannot work or is losing money.
  input_schema:
    id: {type: string}
    text: {type: string, required: true}
  output_schema:
    label: {type: string, enum: [billing, bug, other], required: true}
    urgent: {type: boolean, required: true}
  # How many rows run at once. Raise it for a hosted model.
  max_concurrency: 4
