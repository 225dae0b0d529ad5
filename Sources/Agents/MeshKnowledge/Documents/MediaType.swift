internal import FoundationEssentials
internal import MeshAPI
public import MeshCore
public import MeshRuns

/// Finds the media type of a file.
package enum MediaType {
    package static let word = "application/vnd.openxmlformats-officedocument.wordprocessingml.document"
    /// By their extensions.
    package static let office = [
        "epub": "application/epub+zip", "odt": "application/vnd.oasis.opendocument.text", "rtf": "application/rtf",
        "pptx": "application/vnd.openxmlformats-officedocument.presentationml.presentation",
        "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
    ]

    private static let byExtension = [
        "csv": "text/csv", "docx": word, "gif": "image/gif", "heic": "image/heic", "htm": "text/html",
        "html": "text/html", "jpeg": "image/jpeg", "jpg": "image/jpeg", "markdown": "text/markdown",
        "md": "text/markdown", "mp3": "audio/mpeg", "pdf": "application/pdf", "png": "image/png", "rst": "text/plain",
        "tsv": "text/tab-separated-values", "txt": "text/plain", "wav": "audio/wav", "webp": "image/webp",
        "xhtml": "application/xhtml+xml", "eml": "message/rfc822", "mbox": "application/mbox",
    ].merging(office) { first, _ in first }
    private static let signatures: [(offset: Int, bytes: [UInt8], type: String)] = [
        (0, [0x89, 0x50, 0x4E, 0x47], "image/png"), (0, [0xFF, 0xD8, 0xFF], "image/jpeg"),
        (0, Array("GIF87a".utf8), "image/gif"), (0, Array("GIF89a".utf8), "image/gif"),
        (8, Array("WEBPVP8".utf8), "image/webp"), (8, Array("WAVEfmt ".utf8), "audio/wav"),
        (0, Array("%PDF-".utf8), "application/pdf"),
    ]

    package static func of(name: String) -> String? {
        name.lastIndex(of: ".").flatMap { self.byExtension[name[$0...].dropFirst().lowercased()] }
    }

    package static func of(signature bytes: [UInt8]) -> String? {
        self.signatures.first { bytes.dropFirst($0.offset).starts(with: $0.bytes) }?.type
    }

    /// The content decides first, since providers refuse a JPEG that is called a PNG.
    package static func of(name: String, bytes: [UInt8]) -> String {
        self.of(signature: bytes) ?? self.of(name: name)
            ?? (DocumentFormat(name: name, bytes: bytes) == nil ? "application/octet-stream" : "text/plain")
    }

    static func fileExtension(of type: String) -> String? {
        self.byExtension.filter { $0.value == type }.keys.max().map { "." + $0 }
    }
}

extension ChatFile {
    private static let nameBytesMax = 255

    /// A file of a request or of a tool's result. `data` is base64, or a `data:` URL with base64.
    ///
    /// - Parameter stem: with the extension of its type, the name of a file that has none.
    public init(data: String, name: String?, mediaType: String?, stem: String) throws(MeshError) {
        var encoded = Data(data.utf8)
        var stated = mediaType
        if encoded.starts(with: "data:".utf8), let comma = encoded.prefix(256).firstIndex(of: UInt8(ascii: ",")) {
            stated = stated ?? String(decoding: encoded[5..<comma], as: UTF8.self)
            encoded = Data(encoded[(comma + 1)...])
        }
        // Encoders may break lines.
        guard let decoded = Data(base64Encoded: encoded) ?? Data(base64Encoded: encoded.filter { $0 > 0x20 }) else {
            throw MeshError(.invalidArgument, "its data is not base64", hint: "send the file's bytes, not its address")
        }
        guard !decoded.isEmpty else {
            throw MeshError(.invalidArgument, (name.map { "'\($0.prefix(Self.nameBytesMax))'" } ?? "it") + " is empty")
        }
        guard name.map({ 1...Self.nameBytesMax ~= $0.utf8.count }) ?? true else {
            throw MeshError(.invalidArgument, "its name must have 1 to \(Self.nameBytesMax) bytes")
        }
        var bytes = Array(decoded)
        var type = (stated ?? "").prefix { $0 != ";" && $0 != " " }.lowercased()
        if ["", "application/octet-stream"].contains(type) { type = MediaType.of(name: name ?? "", bytes: bytes) }
        // Clients often state one type for every image.
        if type.hasPrefix("image/"), let found = MediaType.of(signature: bytes), found.hasPrefix("image/") {
            type = found
        }
        let parts = type.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, parts.allSatisfy({ $0.isIdentifier(bytesMax: 127, punctuation: ".+-_") }) else {
            throw MeshError(.invalidArgument, "'\(type.prefix(64))' is not a media type such as image/png")
        }
        // A stored file has no charset, so it becomes UTF-8. The mark overrules the encoding that a page names.
        if type.hasPrefix("text/"), let charset = stated.flatMap(TextEncoding.init(ofMediaType:)), charset != .utf8 {
            let mark = type == "text/html" ? TextEncoding.byteOrderMark : []
            bytes = mark + Array(try TextEncoding.decode(bytes, as: charset).utf8)
        }
        self.init(name: name ?? stem + (MediaType.fileExtension(of: type) ?? ""), mediaType: type, bytes: bytes)
    }
}
