internal import MeshAPI
internal import MeshDocuments

/// JSON as YAML, for `--format yaml`.
public enum YAMLText {
    /// Ends with a newline.
    public static func converting(_ json: [UInt8]) throws -> String {
        guard let value = try? JSON.decode(JSONValue.self, from: json) else {
            throw CommandFailure(
                "the answer is not JSON and cannot be shown as YAML", hint: "see it with --format json")
        }
        return YAMLFragment.document(value)
    }
}
