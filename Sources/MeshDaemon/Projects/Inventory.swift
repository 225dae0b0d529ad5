internal import FoundationEssentials
internal import Glibc

/// The files of a `.venv` or a `node_modules` after its installation, by which a node notices damage.
///
/// Each line has a size, or `-` for any size, a space and a relative path. The installer for Python writes its own.
struct Inventory {
    static let file = "/.meshnode-inventory"
    /// A package may rewrite its other files.
    private static let codeSuffixes = [".js", ".mjs", ".cjs", ".node", "package.json"]

    let directory: String

    var exists: Bool { FileManager.default.fileExists(atPath: self.directory + Self.file) }

    var isIntact: Bool {
        guard let bytes = try? FileIO.read(self.directory + Self.file, limit: 1 << 30) else { return false }
        return bytes.split(separator: 0x0A).allSatisfy { line in
            let size = line.prefix { $0 != 0x20 }
            let path = self.directory + "/" + String(decoding: line.dropFirst(size.count + 1), as: UTF8.self)
            guard let status = Self.status(of: path) else { return false }
            return Int(String(decoding: size, as: UTF8.self)).map { $0 == status.st_size } ?? true
        }
    }

    func write() throws {
        var lines: [String] = []
        var pending = [""]
        while let prefix = pending.popLast() {
            for name in try FileManager.default.contentsOfDirectory(atPath: self.directory + "/" + prefix)
            where !name.contains("\n") && name != ".cache" && "/" + name != Self.file {
                guard let status = Self.status(of: self.directory + "/" + prefix + name) else { continue }
                let isCode = status.st_mode & S_IFMT == S_IFREG && Self.codeSuffixes.contains(where: name.hasSuffix)
                if status.st_mode & S_IFMT == S_IFDIR { pending.append(prefix + name + "/") }
                lines.append("\(isCode ? String(status.st_size) : "-") \(prefix)\(name)\n")
            }
        }
        try FileIO.replace(self.directory + Self.file, with: Array(lines.joined().utf8))
    }

    private static func status(of path: String) -> stat? {
        var status = stat()
        // Both pointers last for the call.
        guard unsafe lstat(path, &status) == 0 else { return nil }
        return status
    }
}
