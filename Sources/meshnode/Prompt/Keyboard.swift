internal import Glibc

/// The characters that come from the terminal on standard input.
struct Keyboard {
    private static let endOfFile: UInt8 = 0x04
    private static let pasteEnd = Array("\u{1B}[201~".utf8)
    /// A paste or a character whose end does not come within this time is taken as it is.
    private static let pauseMillisecondsMax: Int32 = 2_000
    private static let typedAheadBytesMax = 1 << 20

    private var pending: ArraySlice<UInt8> = []

    /// Takes the lines that were typed while the terminal was not raw. Making it raw would turn their Ctrl-D into NUL.
    mutating func takeTypedAhead() {
        while self.pending.count < Self.typedAheadBytesMax, Self.hasInput(within: 0) {
            guard self.fill() else { return self.pending.append(Self.endOfFile) }
        }
    }

    /// The next line, if it is complete. Nil if it has keys that only the editor understands.
    mutating func peekLine() -> String? {
        self.takeTypedAhead()
        guard let end = self.pending.firstIndex(where: { $0 < 0x20 && $0 != 0x09 || $0 == 0x7F }),
            self.pending[end] == 0x0A || self.pending[end] == 0x0D
        else { return nil }
        return String(decoding: self.pending[..<end], as: UTF8.self)
    }

    /// Removes the line that `peekLine` has returned.
    mutating func dropLine() { self.pending = self.pending.drop { $0 != 0x0A && $0 != 0x0D }.dropFirst() }

    /// Waits for a character. Nil if the terminal has closed.
    mutating func next() -> Unicode.Scalar? {
        guard !self.pending.isEmpty || self.fill(), let first = self.pending.first else { return nil }
        let length = max(1, (~first).leadingZeroBitCount)
        while self.pending.count < length, self.fillSoon() {}
        let scalar = String(validating: self.pending.prefix(length), as: UTF8.self)?.unicodeScalars.first
        self.pending.removeFirst(scalar == nil ? 1 : length)
        return scalar ?? "\u{FFFD}"
    }

    /// The text up to the mark that ends a paste, with line feeds as its line ends.
    mutating func pastedText() -> String {
        var bytes = [UInt8]()
        var previous = UInt8(0)
        while !self.pending.isEmpty || self.fillSoon(), let byte = self.pending.popFirst() {
            defer { previous = byte }
            if byte == 0 || byte == 0x0A && previous == 0x0D { continue }
            bytes.append(byte == 0x0D ? 0x0A : byte)
            guard byte == Self.pasteEnd.last, bytes.suffix(Self.pasteEnd.count).elementsEqual(Self.pasteEnd) else {
                continue
            }
            bytes.removeLast(Self.pasteEnd.count)
            break
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    private mutating func fillSoon() -> Bool { Self.hasInput(within: Self.pauseMillisecondsMax) && self.fill() }

    /// Returns false at the end of the input.
    private mutating func fill() -> Bool {
        var chunk = [UInt8](repeating: 0, count: 4_096)
        while true {
            let count = unsafe read(STDIN_FILENO, &chunk, 4_096)
            if count < 0, errno == EINTR { continue }
            self.pending = ArraySlice(Array(self.pending) + chunk.prefix(max(0, count)))
            return count > 0
        }
    }

    private static func hasInput(within milliseconds: Int32) -> Bool {
        var request = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        return unsafe poll(&request, 1, milliseconds) > 0
    }
}
