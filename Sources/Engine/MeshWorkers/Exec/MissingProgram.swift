internal import FoundationEssentials
internal import MeshAPI

/// Why a program cannot be started: the system says "not found" of several mistakes that are fixed differently.
enum MissingProgram {
    case absent(String)
    case directory(String)
    case notExecutable(String)
    case interpreter(String, of: String)

    /// A name is looked up in PATH; what has a slash is a path, from the program's directory on if it is relative.
    init(_ program: String, directory: String?, path: String?) {
        let candidates =
            program.contains("/")
            ? [program.hasPrefix("/") || directory == nil ? program : "\(directory ?? "")/\(program)"]
            : (path ?? "").split(separator: ":").map { "\($0)/\(program)" }
        let files = FileManager.default
        guard let found = candidates.first(where: { files.fileExists(atPath: $0) }) else {
            self = .absent(program)
            return
        }
        var isDirectory = false
        _ = files.fileExists(atPath: found, isDirectory: &isDirectory)
        if isDirectory {
            self = .directory(found)
        } else if !files.isExecutableFile(atPath: found) {
            self = .notExecutable(found)
        } else {
            self = Self.interpreter(of: found).map { .interpreter($0, of: found) } ?? .absent(program)
        }
    }

    var error: HandlerStartError {
        switch self {
        case .absent(let program):
            HandlerStartError(
                "the program '\(program)' was not found",
                hint:
                    "install it on the node where the actor runs ('meshnode explain PATH' names that), or name it by "
                    + "its absolute path in spec.handler.exec.command")
        case .directory(let path):
            HandlerStartError(
                "'\(path)' is a directory, not a program", hint: "name the program in spec.handler.exec.command")
        case .notExecutable(let path):
            HandlerStartError(
                "the program '\(path)' exists, but is not executable by the user of the daemon",
                hint: "chmod +x it on this node, or name its interpreter first in spec.handler.exec.command")
        case .interpreter(let interpreter, let path):
            HandlerStartError(
                """
                the program '\(path)' needs the interpreter '\(interpreter)' from its first line, which is \
                not on this node
                """,
                hint:
                    "install the interpreter, or correct the first line (a Windows line ending is part of the name)"
            )
        }
    }

    /// What the first line asks for, if that is not there.
    private static func interpreter(of path: String) -> String? {
        guard let file = FileManager.default.contents(atPath: path)?.prefix(256), file.starts(with: "#!".utf8) else {
            return nil
        }
        let line = file.dropFirst(2).prefix { $0 != UInt8(ascii: "\n") }
        guard let word = String(decoding: line, as: UTF8.self).split(separator: " ").first.map(String.init),
            !FileManager.default.fileExists(atPath: word)
        else { return nil }
        return word.replacing("\r", with: "\\r")
    }
}
