internal import Glibc
internal import MeshAPI
internal import MeshCore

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
    /// The lines are messages, and it points out what is probably not meant as one.
    var holdsMessages = true
    /// In UTF-8.
    private var rest: [UInt8]
    /// Read, but not a whole character yet, or too little to tell the encoding.
    private var undecoded: [UInt8] = []
    private var encoding: TextEncoding?
    private var isChecked = false
    /// A mix of JSON objects and other lines is probably a mistake.
    private var hasJSON = false
    private var firstTextLine: Int?
    private var isAtEnd = false
    private var linesBefore = 0

    init(_ bytes: [UInt8]) {
        self.descriptor = -1
        self.name = "--data"
        self.bytesMax = .max
        self.isPrompt = false
        self.isRepeatable = true
        self.rest = bytes
        self.isAtEnd = true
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
            if !self.isChecked { try self.checkStart() }
            let (lines, count) = try self.take(countMax)
            if lines.isEmpty { return nil }
            if count > 0 { return lines }
        }
    }

    /// Refuses one JSON value that is spread over many lines, and notices lines that end in a bare carriage return.
    private mutating func checkStart() throws {
        self.isChecked = true
        if self.rest.starts(with: TextEncoding.byteOrderMark) {
            self.rest.removeFirst(TextEncoding.byteOrderMark.count)
        }
        if self.isAtEnd, !self.rest.contains(0x0A) { self.rest = self.rest.map { $0 == 0x0D ? 0x0A : $0 } }
        guard self.holdsMessages else { return }
        let lines = self.rest.split(separator: 0x0A, maxSplits: 2).map { $0.filter { $0 > 0x20 } }.filter {
            !$0.isEmpty
        }
        guard let first = lines.first, let opening = first.first, "[{".utf8.contains(opening) else { return }
        let isArray = opening == UInt8(ascii: "[")
        guard !isJSON(first) else {
            if isArray, self.isAtEnd, lines.count == 1 {
                warn(
                    "\(self.name) is one JSON array, and is sent as one message; jq -c '.[]' makes a line of each element"
                )
            }
            return
        }
        // Only the beginning of a large file or a pipe is known.
        guard self.isAtEnd ? isJSON(self.rest) : first.count == 1 || first.starts(with: #"[{""#.utf8) else { return }
        throw CommandFailure(
            "\(self.name) is a JSON \(isArray ? "array" : "object") on several lines, not one message per line",
            hint: isArray ? "convert it with jq -c '.[]'" : "send it without --lines, or convert it with jq -c .",
            status: .usage)
    }

    /// Whole lines from the front, and how many of them are not empty.
    private mutating func take(_ countMax: Int) throws -> (lines: [UInt8], count: Int) {
        var end = 0
        var count = 0
        var start = 0
        while count < countMax, start < self.rest.count {
            let newline = self.rest[start...].firstIndex(of: 0x0A)
            let lineEnd = newline.map { $0 + 1 } ?? self.rest.count
            guard newline != nil || self.isAtEnd, lineEnd <= self.bytesMax else { break }
            let line = self.rest[start..<lineEnd]
            let mark = line.starts(with: TextEncoding.byteOrderMark) ? TextEncoding.byteOrderMark.count : 0
            if line.dropFirst(mark).contains(where: { $0 != 0x0A && $0 != 0x0D }) {
                count += 1
                if self.holdsMessages { self.warnOfMix(line.dropFirst(mark)) }
            }
            self.linesBefore += 1
            end = lineEnd
            start = lineEnd
        }
        guard end > 0 else {
            if self.rest.isEmpty { return ([], 0) }
            throw CommandFailure(
                "line \(self.linesBefore + 1) of \(self.name) has more than \(self.bytesMax) bytes",
                hint: self.holdsMessages ? "send it as a single message, without --lines" : "", status: .usage)
        }
        let lines = Array(self.rest[..<end])
        self.rest.removeFirst(end)
        return (lines, count)
    }

    private mutating func warnOfMix(_ line: ArraySlice<UInt8>) {
        guard !self.hasJSON || self.firstTextLine == nil else { return }
        if isJSON(Array(line)) {
            self.hasJSON = self.hasJSON || line.first == UInt8(ascii: "{")
        } else {
            self.firstTextLine = self.firstTextLine ?? self.linesBefore + 1
        }
        guard self.hasJSON, let number = self.firstTextLine else { return }
        warn("line \(number) of \(self.name) is not JSON, although other lines are: the actor gets it as text")
    }

    private mutating func fill() throws {
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        let count = unsafe chunk.withUnsafeMutableBytes { unsafe read(self.descriptor, $0.baseAddress, $0.count) }
        if count < 0 {
            if errno == EINTR { return }
            throw CommandFailure("cannot read \(self.name): \(Self.reason)", status: .usage)
        }
        self.isAtEnd = count == 0
        self.undecoded += chunk[..<count]
        if self.encoding == nil, self.undecoded.count >= 4 || self.undecoded.last == 0x0A || self.isAtEnd {
            self.encoding = TextEncoding.mark(of: self.undecoded)?.encoding ?? .utf8
        }
        guard let encoding = self.encoding else { return }
        self.rest += try encoding.takeUTF8(from: &self.undecoded, isLossy: false)
        // UTF-16 without a byte order mark would be cut inside its characters.
        let isUnmarked = !self.isChecked && self.rest.prefix(2).contains(0)
        guard isUnmarked || self.undecoded.count > (self.isAtEnd ? 0 : 3) else { return }
        let line = isUnmarked ? 1 : self.linesBefore + self.rest.count { $0 == 0x0A } + 1
        throw CommandFailure(
            "\(self.name): line \(line) is not text in \(encoding.name)", hint: "save the file as UTF-8", status: .usage
        )
    }

    private static var reason: String { unsafe String(cString: strerror(errno)) }  // static, or of this thread
}
