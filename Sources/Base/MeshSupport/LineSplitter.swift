/// Cuts a stream into the lines of server-sent events. CR, LF and CRLF end a line, and a byte order mark may come first.
package struct LineSplitter: Sendable {
    package struct TooLarge: Error {}

    private var line: [UInt8] = []
    private var isFirstLine = true
    /// The last line ended with CR, and the LF of a CRLF may follow in another piece.
    private var followsReturn = false

    package init() {}

    /// Removes the next line from `bytes`. If they end before the line does, it keeps them and returns nil.
    package mutating func next(in bytes: inout ArraySlice<UInt8>, bytesMax: Int) throws(TooLarge) -> ArraySlice<UInt8>?
    {
        guard let first = bytes.first else { return nil }
        if self.followsReturn, first == 0x0A { bytes.removeFirst() }
        let piece = bytes.prefix { $0 != 0x0A && $0 != 0x0D }
        guard self.line.count + piece.count <= bytesMax else { throw TooLarge() }
        self.line += piece
        bytes = bytes[piece.endIndex...]
        let end = bytes.popFirst()
        self.followsReturn = end == 0x0D
        return end == nil ? nil : self.takeLine()
    }

    /// Ends the current line, and returns it.
    package mutating func takeLine() -> ArraySlice<UInt8> {
        defer { (self.line, self.isFirstLine) = ([], false) }
        return self.line.dropFirst(self.isFirstLine && self.line.starts(with: "\u{FEFF}".utf8) ? 3 : 0)
    }
}
