"""`AgentMesh`, which is both a client and a worker, and what is built on it."""
