internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshKnowledge
internal import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshServices
internal import MeshWorkspaces

extension ToolProgram {
    private static let examinedMax = (paths: 256, pathBytes: 4_096, fileBytes: 64 << 20)

    /// Refuses a call that has `[redacted]` in one argument, and names a file with a secret in another.
    ///
    /// The node does not see what a program outside the sandbox writes, and could not take it back.
    func checkKeepsSecrets(_ arguments: JSONValue) async throws {
        let texts = Self.texts(in: arguments)
        let written = texts.map { Array($0.utf8) }.filter(RedactedWrite.hasPlaceholder)
        guard !written.isEmpty, case let redactors = ToolSecrets.redactors, !redactors.isEmpty else { return }
        let names = texts.filter { $0.utf8.count < Self.examinedMax.pathBytes }.prefix(Self.examinedMax.paths)
        let content = Array(written.joined(separator: [0x0A]))
        try await BlockingWork.run { _ in
            var room = Self.examinedMax.fileBytes
            for path in Set(names.flatMap(self.files(named:))).sorted() {
                guard let size = Self.size(ofFileAt: path), size > 0, size <= room else { continue }
                room -= size
                do {
                    try FileAccess(roots: ["/"]).checkKeepsSecrets(content, at: path, for: redactors)
                } catch let error as AgentError where error.has(.notPermitted) {
                    throw AgentError(
                        .notPermitted,
                        "\(path) has a secret that is shown to you as \(Redactor.placeholder), and this call could "
                            + "replace the secret with that text, so it was not made",
                        hint: "leave that text out of the arguments, and change only the other parts of the file")
                }
            }
        }
    }

    /// A server of files resolves a relative path in its working directory, or in a directory of its command line.
    private func files(named name: String) -> [String] {
        let working = self.exec.directory ?? FileManager.default.currentDirectoryPath
        let roots = [working] + self.exec.command.dropFirst().map { $0.hasPrefix("/") ? $0 : working + "/" + $0 }
        let paths = name.hasPrefix("/") ? [name] : roots.map { $0 + "/" + name }
        return paths.filter(FileManager.default.fileExists(atPath:))
            .map { URL(filePath: $0).resolvingSymlinksInPath().path }
    }

    private static func size(ofFileAt path: String) -> Int? {
        var status = stat()
        // The call copies its string, and `status` outlives it.
        return unsafe stat(path, &status) == 0 ? Int(status.st_size) : nil
    }

    private static func texts(in value: JSONValue) -> [String] {
        switch value {
        case .string(let text): [text]
        case .array(let elements): elements.flatMap(Self.texts)
        case .object(let members): members.flatMap { [$0] + Self.texts(in: $1) }
        default: []
        }
    }
}
