internal import MeshAPI

/// Ends a run whose model has called tools of the caller. There is no answer yet, so memory and chains are skipped.
struct ClientCalls: Error {
    var output: JSONValue
}
