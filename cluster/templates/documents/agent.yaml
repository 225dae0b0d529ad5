apiVersion: meshnode/v1
kind: Agent
metadata: {name: handbook}
spec:
  identity: {description: Answers questions from the handbook.}
  model:
    # For OpenAI, use {provider: openai, model: gpt-6-luna}, and set OPENAI_API_KEY.
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b"}
  prompts:
    system: Answer only from the passages that you are given, and name their file. If they have no answer, say so.
  knowledge: {pipeline: docs, top_k: 3}
