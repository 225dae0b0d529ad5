package import MeshAPI
internal import MeshCore
internal import MeshKnowledge
package import MeshRuns
package import MeshServices

extension ChatFile {
    /// The files of a case's input.
    package static func all(inCase json: JSONValue) throws(CaseMistake) -> [ChatFile] {
        var files: [ChatFile] = []
        for (entry, path) in try CaseFields(json, at: [], known: EvaluationCase.fields).list("files") {
            let file = try CaseFields(entry, at: path, known: ["name", "data", "media_type"])
            guard let data = try file.text("data") else { throw CaseMistake("a file has 'data' in base64", at: path) }
            let name = try file.text("name")
            let type = try file.text("media_type")
            do {
                files.append(try ChatFile(data: data, name: name, mediaType: type, stem: "file-\(files.count + 1)"))
            } catch {
                throw CaseMistake(error.message, at: path, hint: error.hint)
            }
        }
        return files
    }
}
