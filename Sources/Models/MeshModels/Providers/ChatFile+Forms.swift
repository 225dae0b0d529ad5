internal import MeshAPI
internal import MeshRuns

// What the providers' forms of a file have in common.
extension ChatFile {
    enum Kind { case image, pdf, audio, other }

    private static let audioFormats = [
        "audio/wav": "wav", "audio/x-wav": "wav", "audio/wave": "wav", "audio/mpeg": "mp3", "audio/mp3": "mp3",
    ]

    var kind: Kind {
        if self.mediaType == "application/pdf" { return .pdf }
        if self.audioFormat != nil { return .audio }
        return self.mediaType.hasPrefix("image/") && !self.mediaType.hasSuffix("+xml") ? .image : .other
    }

    var audioFormat: String? { Self.audioFormats[self.mediaType] }

    /// The content of a file in UTF-8, which every model can take as part of the message.
    var text: String? {
        guard self.kind == .other, let bytes = self.bytes, !bytes.contains(0) else { return nil }
        return String(validating: bytes, as: UTF8.self)
    }

    var label: String { "'\(self.name.prefix(128))' (\(self.mediaType.prefix(128)))" }
    var base64: JSONValue { .string(Base64.encode(self.bytes ?? [])) }
    var dataURL: JSONValue { .string("data:\(self.mediaType);base64,\(self.base64.text)") }
}
