// To users of the engine, the run context and the store are part of it.
@_exported public import MeshRuns
@_exported public import MeshStore
