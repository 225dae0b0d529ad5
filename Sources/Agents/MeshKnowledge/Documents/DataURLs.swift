/// Removes the files that Markdown and other text embed as `data:` URLs.
enum DataURLs {
    private static let headerBytesMax = 200
    /// A shorter one is probably an example.
    private static let dataBytesMin = 32
    private static let closers = Dictionary(uniqueKeysWithValues: zip("(<\"'".utf8, ")>\"'".utf8))

    /// Nil if the text has none.
    static func removed(from text: String) -> String? {
        let bytes = Array(text.utf8)
        var kept = [UInt8]()
        var next = 0
        for colon in bytes.indices where bytes[colon] == UInt8(ascii: ":") && colon - 4 >= next {
            let start = colon - 4
            guard bytes[start...].starts(with: "data".utf8),
                let end = self.end(of: bytes[start...], closer: start > 0 ? self.closers[bytes[start - 1]] : nil)
            else { continue }
            kept += bytes[next..<start]
            next = end
        }
        return next == 0 ? nil : String(decoding: kept + bytes[next...], as: UTF8.self)
    }

    private static func end(of url: ArraySlice<UInt8>, closer: UInt8?) -> Int? {
        let start = url.prefix(self.headerBytesMax).prefix { $0 > 0x20 }
        guard let comma = start.firstIndex(of: UInt8(ascii: ",")) else { return nil }
        let header = String(decoding: url[..<comma], as: UTF8.self)
        let rest = url[(comma + 1)...]
        var data = rest.prefix(0)
        if header.hasSuffix(";base64") {
            // Only a closing bracket or quote tells wrapped data from the next line of prose.
            let wrapped = rest.prefix { self.isBase64($0) || $0 == 0x0A }
            data =
                closer != nil && rest[wrapped.endIndex...].first == closer ? wrapped : rest.prefix(while: self.isBase64)
        } else if header.hasPrefix("data:image/") {
            data = rest.prefix { $0 > 0x20 && $0 != closer }
        }
        return data.count < self.dataBytesMin ? nil : data.endIndex
    }

    private static func isBase64(_ byte: UInt8) -> Bool {
        0x61...0x7A ~= byte | 0x20 || 0x30...0x39 ~= byte || "+/=%-_".utf8.contains(byte)
    }
}
