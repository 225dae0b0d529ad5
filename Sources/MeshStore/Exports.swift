// Digests, clocks and limits, which every file here uses.
@_exported public import MeshRuns
