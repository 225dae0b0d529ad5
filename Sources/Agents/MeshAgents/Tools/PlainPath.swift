internal import MeshWorkspaces

/// A path without `.`, doubled slashes, and each `..` that follows a name. It knows nothing of links.
struct PlainPath {
    private var isAbsolute: Bool
    private var names: [String]

    /// A relative path begins in `directory`, if there is one.
    init(_ text: String, in directory: PlainPath? = nil) {
        let isAbsolute = text.utf8.first == UInt8(ascii: "/")
        self.isAbsolute = isAbsolute || directory?.isAbsolute == true
        self.names = isAbsolute ? [] : directory?.names ?? []
        for name in text.names where name != "." {
            if name == "..", self.names.last ?? ".." != ".." {
                self.names.removeLast()
            } else if name != ".." || !self.isAbsolute {
                self.names.append(name)
            }
        }
    }

    var text: String { (self.isAbsolute ? "/" : "") + self.names.joined(separator: "/") }

    /// With a slash at its end.
    var asDirectory: String { self.names.isEmpty ? self.text : self.text + "/" }

    /// Nil if it lies outside the directory.
    func relative(to directory: PlainPath) -> String? {
        guard self.isAbsolute == directory.isAbsolute, self.names.starts(with: directory.names) else { return nil }
        return self.names.dropFirst(directory.names.count).joined(separator: "/")
    }
}
