extension GitIgnore {
    /// The rules of a snapshot.
    package convenience init(of manifest: Manifest, reading reader: PackReader) {
        self.init { text, bytesMax in
            guard let entry = GitIgnore.resolve(text).flatMap({ manifest[$0] }) else { return .missing }
            switch entry.content {
            case .directory: return .directory
            case .link: return .link
            case .file: return entry.size > bytesMax ? .tooLarge : .file(try await reader.read(entry))
            }
        }
    }

    /// Nil if the path leads out of the workspace, which a sandbox shows as `/state`.
    private static func resolve(_ text: String) -> WorkPath? {
        var rest = text.names[...]
        if text.utf8.first == UInt8(ascii: "/"), rest.popFirst() != "state" { return nil }
        var names: [String] = []
        for name in rest where name != "." {
            if name != ".." {
                names.append(name)
            } else if names.popLast() == nil {
                return nil
            }
        }
        return WorkPath(names.joined(separator: "/"))
    }
}
