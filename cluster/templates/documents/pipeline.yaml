apiVersion: meshnode/v1
kind: RAGPipeline
metadata: {name: docs}
spec:
  # For OpenAI, use {provider: openai, model: text-embedding-3-small}, and set OPENAI_API_KEY.
  embeddings: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: nomic-embed-text}
