internal import MeshAPI

/// The versions of an actor that the mesh first saw after the one in this worker.
struct NewerVersions {
    /// The code of a fault for which the node postpones the message.
    static let code = "newer_state"

    var all: [String] = []
    /// Those whose states this code may use.
    var compatible: [String] = []

    /// Throws `newer_state`, for which the node postpones the message, if this code must not use the stored keys.
    func check(_ stored: JSONObject, at path: String, own: String) throws(AgentError) {
        try self.check(version: stored[versionKey]?.text, of: "the state of \(path)", own: own)
    }

    func check(version found: String?, of what: @autoclosure () -> String, own: String) throws(AgentError) {
        guard let found, self.all.contains(found), !self.compatible.contains(found) else { return }
        throw AgentError(
            Self.code,
            "\(what()) was stored by the newer version \(found), whose migration this code "
                + "(\(own.isEmpty ? "no version" : "version \(own)")) does not know",
            hint:
                "deploy version \(found) again, or deploy this code as a new version with a migrate that converts the state back"
        )
    }
}

extension NewerVersions {
    /// Reads an `activate` frame.
    init(_ frame: Frame) {
        self.all = frame["newer_versions"]?.array?.map(\.text) ?? []
        self.compatible = frame["compatible_versions"]?.array?.map(\.text) ?? []
    }
}
