# The model that ../gpu.yaml serves, and an agent that uses it.
apiVersion: meshnode/v1
kind: Model
metadata: {name: small}
spec:
  engine: llama.cpp
  source: /models/model.gguf
  gpu: {memory: 8GiB}
  # The testbed's node5 only pretends to have a GPU.
  requires: zone == "gpu"
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: assistant}
spec:
  model:
    primary: {provider: mesh, model: small}
  prompts: {system: You are a helpful assistant. Answer briefly.}
