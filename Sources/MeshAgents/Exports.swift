// To the gateway and the command line, the engine and the workflows are part of this module.
@_exported public import MeshAstromesh
@_exported public import MeshEngine
@_exported public import MeshRuns
@_exported public import MeshStore
