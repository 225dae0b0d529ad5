internal import Glibc
package import MeshAPI
internal import MeshRuns

/// A text encoding that a user or a file has named, such as `gbk` or `windows-1250`. The C library converts it.
package struct NamedEncoding: Sendable {
    /// No character of one byte takes more than three in UTF-8, and a few encodings turn one into two.
    private static let growthMax = 6

    package let name: String

    package init(_ name: String) throws(AgentError) {
        self.name = name
        guard name.isIdentifier(bytesMax: 40, punctuation: "_-.:"), self.decode([]) != nil else {
            throw AgentError(
                .invalidInput, "the encoding '\(name.prefix(40))' is not known",
                hint: "write a name from 'iconv -l', such as windows-1250, gbk or shift_jis")
        }
    }

    /// Nil if the bytes are not text in this encoding.
    package func decode(_ bytes: [UInt8]) -> String? {
        // The descriptor is closed here, and the pointers stay within their arrays and last for one call.
        guard let converter = unsafe iconv_open("UTF-8", self.name), Int(bitPattern: converter) != -1 else {
            return nil
        }
        defer { unsafe iconv_close(converter) }
        var input = bytes.map(CChar.init(bitPattern:))
        var output = [CChar](repeating: 0, count: Self.growthMax * bytes.count + 16)
        var unread = input.count
        var room = output.count
        let succeeded = unsafe input.withUnsafeMutableBufferPointer { source in
            unsafe output.withUnsafeMutableBufferPointer { target in
                var from = source.baseAddress
                var to = target.baseAddress
                // The second call writes a letter that has waited for a possible accent.
                return unsafe iconv(converter, &from, &unread, &to, &room) != -1
                    && iconv(converter, nil, nil, &to, &room) != -1
            }
        }
        return succeeded ? String(decoding: output.dropLast(room).map(UInt8.init(bitPattern:)), as: UTF8.self) : nil
    }
}
