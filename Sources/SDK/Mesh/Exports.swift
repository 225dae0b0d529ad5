// What `import Mesh` brings besides this module.
@_exported public import MeshActors

@_exported public import struct MeshAPI.AgentError
@_exported public import struct MeshAPI.Usage
@_exported public import struct MeshRuns.Answer
@_exported public import struct MeshRuns.Approvers
@_exported public import struct MeshRuns.Budget
@_exported public import struct MeshRuns.Question
@_exported public import class MeshRuns.RunContext
@_exported public import enum MeshRuns.RunStatus
@_exported public import class MeshRuns.RunStep
