internal import Glibc

/// Hands out the lines of a file that may be larger than memory, many at a time.
struct LineReader: ~Copyable {
    private let descriptor: CInt
    private let name: String
    /// More is not handed out at once, and no line is longer.
    private let bytesMax: Int
    /// The same lines can be read again, and come in the same portions then.
    let isRepeatable: Bool
    /// Lines are handed out as soon as they come, and not only when there are as many as may be.
    private let isPrompt: Bool
    private var rest: [UInt8]
    private var isAtEnd = false
    private var linesBefore = 0

    init(_ bytes: [UInt8]) {
        (self.descriptor, self.name, self.bytesMax, self.isPrompt, self.isRepeatable) = (-1, "", .max, false, true)
        (self.rest, self.isAtEnd) = (bytes, true)
    }

    /// - Parameters:
    ///   - path: `-` is standard input.
    ///   - isPrompt: of a pipe or a terminal, whose writer may wait for what becomes of a line.
    init(path: String, bytesMax: Int, isPrompt: Bool) throws {
        self.name = path == "-" ? "standard input" : path
        self.bytesMax = bytesMax
        self.rest = []
        self.descriptor = path == "-" ? dup(STDIN_FILENO) : unsafe open(path, O_RDONLY | O_CLOEXEC)
        var status = stat()
        self.isRepeatable = unsafe fstat(self.descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
        self.isPrompt = isPrompt && !self.isRepeatable
        guard self.descriptor >= 0 else {
            throw CommandFailure("cannot read \(self.name): \(Self.reason)", hint: "check the path", status: .usage)
        }
    }

    deinit { if self.descriptor >= 0 { close(self.descriptor) } }

    /// At most so many lines that are not empty, with what ends them; nil if there are no more.
    mutating func next(countMax: Int) throws -> [UInt8]? {
        while true {
            while !self.isAtEnd, self.rest.count <= self.bytesMax {
                if self.isPrompt, self.rest.contains(0x0A) { break }
                try self.fill()
            }
            let (lines, count) = try self.take(countMax)
            if lines.isEmpty { return nil }
            if count > 0 { return lines }
        }
    }

    /// Whole lines from the front, and how many of them are not empty.
    private mutating func take(_ countMax: Int) throws -> (lines: [UInt8], count: Int) {
        var (end, count, start) = (0, 0, 0)
        while count < countMax, start < self.rest.count {
            let newline = self.rest[start...].firstIndex(of: 0x0A)
            let lineEnd = newline.map { $0 + 1 } ?? self.rest.count
            guard newline != nil || self.isAtEnd, lineEnd <= self.bytesMax else { break }
            if self.rest[start..<lineEnd].contains(where: { $0 != 0x0A && $0 != 0x0D }) { count += 1 }
            self.linesBefore += 1
            (end, start) = (lineEnd, lineEnd)
        }
        guard end > 0 else {
            if self.rest.isEmpty { return ([], 0) }
            throw CommandFailure(
                "line \(self.linesBefore + 1) of \(self.name) has more than \(self.bytesMax) bytes",
                hint: "send it as a single message, without --lines", status: .usage)
        }
        let lines = Array(self.rest[..<end])
        self.rest.removeFirst(end)
        return (lines, count)
    }

    private mutating func fill() throws {
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        let count = unsafe chunk.withUnsafeMutableBytes { unsafe read(self.descriptor, $0.baseAddress, $0.count) }
        if count < 0 {
            if errno == EINTR { return }
            throw CommandFailure("cannot read \(self.name): \(Self.reason)", status: .usage)
        }
        self.isAtEnd = count == 0
        self.rest += chunk[..<count]
    }

    private static var reason: String { unsafe String(cString: strerror(errno)) }  // static, or of this thread
}
