internal import MeshAPI

/// A server has refused a credential that the node added to a tool's request.
///
/// Only the model gets a tool's error, and a run that gives up still completes. So the run gets a warning.
package enum RefusedCredential {
    /// Warns the run of the current step, once for all of its steps. `credential` says where the credential comes from.
    package static func report(_ credential: String, by server: String, status: UInt? = nil) async {
        let advice = status == 403 ? "it may lack a permission, or have expired" : "it may be wrong, or have expired"
        let code = status.map { " with HTTP \($0)" } ?? ""
        await WaitingStep.current?.attempt.warn("\(server) has refused \(credential)\(code); \(advice)")
    }
}
