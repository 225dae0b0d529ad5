internal import ArgumentParser
internal import CTemplates

/// A project in cluster/templates, for `meshnode new project --template`.
enum BundledTemplate: String, CaseIterable, ExpressibleByArgument {
    case support, chat, batch, documents, analyst, coder, actors, desk

    /// The directory with the files that start a node for the tests. The tests of `actors` and `desk` need no node.
    private static let common = "common"

    var files: [(name: String, text: String)] {
        let directories = self == .actors || self == .desk ? [self.rawValue] : [self.rawValue, Self.common]
        return Self.embedded.compactMap { file -> (name: String, text: String)? in
            let parts = file.path.split(separator: "/", maxSplits: 1).map { String($0) }
            guard parts.count == 2, directories.contains(parts[0]) else { return nil }
            return (name: parts[1], text: file.text)
        }
    }

    /// The lines of its `.env` that set a variable.
    var variables: [String] {
        let text = self.files.first { $0.name == ProjectTemplate.environmentFile }?.text ?? ""
        return text.split(separator: "\n").filter { !$0.hasPrefix("#") }.map { String($0) }
    }

    /// A file of cluster/templates/plain, which has the programs that `meshnode new` writes without `--template`.
    static func plainFile(_ name: String, agent: String) -> String {
        guard let file = Self.embedded.first(where: { $0.path == "plain/" + name }) else {
            preconditionFailure("\(name) is not embedded; run scripts/embed")
        }
        return file.text.replacing("<agent>", with: agent)
    }

    /// The texts lack their last line break, like all that `meshnode new` writes.
    private static var embedded: [(path: String, text: String)] {
        var files: [(path: String, text: String)] = []
        // The table holds C strings, which live as long as the process.
        while let path = unsafe meshnode_template_name(files.count).map({ unsafe String(cString: $0) }),
            let text = unsafe meshnode_template_file(path).map({ unsafe String(cString: $0) })
        {
            files.append((path: path, text: text.hasSuffix("\n") ? String(text.dropLast()) : text))
        }
        return files
    }
}
