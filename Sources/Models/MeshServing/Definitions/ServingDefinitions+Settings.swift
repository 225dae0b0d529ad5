package import MeshAPI
package import MeshDocuments

extension ServingDefinitions {
    /// Reads a file that has a worker's `spec` without the fields that a deploy sets. Nil if the file is empty.
    ///
    /// - Parameter others: further fields that the file may have. They are not part of the `spec`.
    package static func workerSettings(in bytes: [UInt8], beside others: [String]) throws(DocumentError)
        -> (spec: JSONObject, fields: Fields)?
    {
        let parts = try DocumentParser.parse(bytes)
        guard var part = parts.first else { return nil }
        let place = part.document.place
        let known = ["replicas", "requires", "prefers", "gpu", "env", "inherit", "start_timeout", "stop_timeout"]
        let fields = try part.document.fields(of: "the file", known: known + others)
        guard parts.count == 1 else { throw DocumentError("it must have one document", at: parts[1].document.place) }
        // The file's own nodes become the spec of a definition, so that errors name their places.
        let template: JSONValue = [
            "apiVersion": "meshnode/v1", "kind": "Worker", "metadata": ["name": "a"], "spec": ["command": ["a"]],
        ]
        guard case .mapping(var top) = Document(template).content, case .mapping(let given) = part.document.content,
            let index = top.firstIndex(where: { $0.key == "spec" }),
            case .mapping(let command) = top[index].value.content
        else { throw DocumentError("it must be a mapping", at: place) }
        top[index].value = Document(content: .mapping(command + given.filter { known.contains($0.key) }), place: place)
        part.document = Document(content: .mapping(top), place: place)
        _ = try part.placement()
        let spec = try part.document.compile(Deployment.self).json["spec"]?.object ?? [:]
        return (spec.filter { $0.key != "command" }, fields)
    }
}
