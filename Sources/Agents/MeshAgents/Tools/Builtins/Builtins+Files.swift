internal import Glibc
internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshRuns
internal import MeshServices
internal import MeshWorkspaces

// The built-ins that read and write files of the node that executes the run.
extension Builtin.Kind {
    static let readFile = Self(
        "Returns the text of a file, also of a PDF, a Word file or a web page, or shows an image.",
        [
            "path": "string",
            "offset?": [
                "type": "integer", "minimum": 0, "description": "Where to continue a result that was truncated.",
            ],
            "raw?": ["type": "boolean", "description": "Returns the markup of HTML instead of its text."],
        ]
    ) { config in
        let files = try FileAccess(config)
        return { arguments, context in
            let path = arguments.string(at: "path")
            let file = ReadFile(path: path, bytes: try await BlockingWork.run { _ in try files.read(path) })
            do {
                let text = try await file.result(
                    from: arguments["offset"]?.integer ?? 0, isRaw: arguments["raw"] == true, using: context.environment
                )
                StepFindings.current?.add([RunSource(path)])
                return .string(text)
            } catch let error as AgentError {
                throw AgentError(.toolFailed, error.message, hint: error.hint).about(path)
            }
        }
    }

    static let writeFile = Self("Creates or replaces a text file.", ["path": "string", "content": "string"]) { config in
        let files = try FileAccess(config)
        return { arguments, _ in
            let bytes = Array(arguments.string(at: "content").utf8)
            let (path, redactors) = (arguments.string(at: "path"), ToolSecrets.redactors)
            try await BlockingWork.run { _ in
                try files.checkKeepsSecrets(bytes, at: path, for: redactors)
                try files.write(bytes, to: path)
            }
            return ["bytes_written": .integer(bytes.count)]
        }
    }
}

/// The regular files below some directories. A relative path begins in the first.
struct FileAccess: Sendable {
    let roots: [String]

    init(roots: [String]) { self.roots = roots }

    init(_ config: FieldReader?) throws {
        let directory: String? = try config?.optional("directory")
        let others: [String] = try config?.optional("allowed_paths") ?? []
        self.roots = (directory.map { [$0] } ?? []) + others
        guard !self.roots.isEmpty, self.roots.allSatisfy({ $0.hasPrefix("/") && !$0.utf8.contains(0) }) else {
            throw AgentError(
                .config, "must name the directory that the tool may use", hint: "set directory to an absolute path")
        }
    }

    /// Stops soon after the limit of a document.
    func read(_ path: String) throws -> [UInt8] {
        let file = try self.open(path, flags: O_RDONLY)
        defer { close(file) }
        var bytes = [UInt8]()
        while bytes.count <= DocumentFormat.bytesMax, let piece = try Self.nextPiece(of: file, at: path) {
            bytes += piece
        }
        return bytes
    }

    func write(_ bytes: [UInt8], to path: String) throws {
        let file = try self.open(path, flags: O_WRONLY | O_CREAT | O_TRUNC)
        defer { close(file) }
        // The call gets the buffer's size.
        guard unsafe Glibc.write(file, bytes, bytes.count) == bytes.count, fsync(file) == 0 else {
            throw Self.failure(path)
        }
    }

    /// Throws if these bytes would replace a secret of the file with `[redacted]`.
    func checkKeepsSecrets(_ bytes: [UInt8], at path: String, for redactors: [Redactor]) throws {
        guard RedactedWrite.hasPlaceholder(bytes), let file = try? self.open(path, flags: O_RDONLY) else { return }
        defer { close(file) }
        var old = RedactedWrite.Scan(for: redactors)
        while let piece = try Self.nextPiece(of: file, at: path) { old.add(piece, isAtEnd: false) }
        old.add([], isAtEnd: true)
        guard RedactedWrite.Scan(of: bytes, for: redactors).destroysSecret(in: old) else { return }
        let refusal = RedactedWrite.refusal(for: path)
        throw AgentError(.notPermitted, refusal.message, hint: refusal.hint)
    }

    /// Nil at the end of the file.
    private static func nextPiece(of file: Int32, at path: String) throws -> [UInt8]? {
        var piece = [UInt8](repeating: 0, count: 256 << 10)
        // The call gets the buffer's size.
        let count = unsafe Glibc.read(file, &piece, piece.count)
        guard count >= 0 else { throw Self.failure(path) }
        return count == 0 ? nil : Array(piece[..<count])
    }

    /// Opens one name at a time and follows no link, so that no path and no concurrent change leads outside.
    private func open(_ path: String, flags: Int32) throws -> Int32 {
        func names(_ path: String) -> [String] {
            path.utf8.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }.filter {
                $0 != "."
            }
        }
        let whole = names(path.utf8.first == UInt8(ascii: "/") ? path : self.roots[0] + "/" + path)
        guard let root = self.roots.first(where: { whole.starts(with: names($0)) }), !path.utf8.contains(0),
            case let below = Array(whole.dropFirst(names(root).count)), !below.isEmpty, !below.contains("..")
        else {
            throw AgentError(
                .pathRefused, "'\(path.prefix(200))' is not a file inside \(self.roots.joined(separator: " or "))")
        }
        // The calls copy their strings, and `status` outlives `fstat`.
        var file = unsafe Glibc.open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        for (index, name) in below.enumerated() where file >= 0 {
            let parent = file
            let isLast = index == below.count - 1
            if !isLast, flags & O_CREAT != 0 { _ = unsafe mkdirat(parent, name, 0o755) }
            let mode = (isLast ? flags : O_RDONLY | O_DIRECTORY) | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC
            file = unsafe openat(parent, name, mode, 0o644)
            close(parent)
        }
        guard file >= 0 else { throw Self.failure(path) }
        var status = stat()
        guard unsafe fstat(file, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            close(file)
            throw AgentError(.toolFailed, "\(path) is not a regular file")
        }
        return file
    }

    private static func failure(_ path: String) -> AgentError {
        let code = errno
        // `strerror` returns a string that stays valid.
        let reason = unsafe String(cString: strerror(code))
        return AgentError(
            .toolFailed, "\(path.prefix(200)): \(reason)",
            hint: code == ELOOP || code == ENOTDIR ? "symbolic links are not followed" : "")
    }
}
