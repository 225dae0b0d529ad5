// Workflows are functions over the run context.
@_exported public import MeshRuns
