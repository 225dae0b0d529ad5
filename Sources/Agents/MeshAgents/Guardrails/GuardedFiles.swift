internal import MeshAPI
internal import MeshKnowledge
internal import MeshRuns
internal import MeshWorkers

/// Redacts the names and the text of the files in a user's messages, once they are loaded.
struct GuardedFiles: ChatModel {
    let model: any ChatModel
    let guardian: OrphanGuard?
    var detectors: [Detector] = []
    /// The blobs whose files the model must not get.
    var withheld: Set<String> = []

    func room(for request: ChatRequest) -> Int? { self.model.room(for: request) }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        var request = request
        for (index, message) in request.messages.enumerated() where message.role == .user {
            for (position, file) in (message.files ?? []).enumerated() {
                let guarded = try await self.guarded(file)
                request.messages[index].files?[position] = guarded
                guard guarded.bytes != file.bytes else { continue }
                let change =
                    "input guardrail has \(guarded.bytes == nil ? "withheld" : "redacted parts of") \(guarded.name)"
                StepActivity.current?.warn("an " + change)
                if !message.content.contains(change) { request.messages[index].content += "\n\n[An \(change).]" }
            }
        }
        return try await self.model.chat(request, emit: emit)
    }

    /// Nil for an image, a recording, or a scan without text.
    static func text(of file: ChatFile, bytes: [UInt8], isLoaded: Bool = false, guardian: OrphanGuard?) async throws
        -> String?
    {
        // The model gets a loaded text as it is, even if it looks like markup.
        guard let format = DocumentFormat(mediaType: file.mediaType, bytes: isLoaded ? [] : bytes) else { return nil }
        do {
            guard format == .pdf else {
                let document = try await format.read(bytes, guardian: guardian)
                return document.text + document.notes
            }
            let text = try await Extractor.pdf.run(on: bytes, guardian: guardian)
            return text.contains { $0 > 0x20 } ? String(decoding: text.filter { $0 != 0 }, as: UTF8.self) : nil
        } catch let error as AgentError {
            throw AgentError(.guardrailFailed, "the guardrails cannot read a file: \(error.message)", hint: error.hint)
        }
    }

    /// A text keeps its form, so that a program can still parse it. A document with a match cannot, so its redacted text
    /// takes its place under another name. `change` says what has happened to it, before its name.
    func guarded(forPrograms original: ChatFile) async throws -> (file: ChatFile, change: String?) {
        var file = original
        file.name = try Guardrails.redact(file.name, self.detectors)
        if let blob = file.blob, self.withheld.contains(blob) {
            file.bytes = nil
            return (file, "withheld")
        }
        guard var bytes = file.bytes, !self.detectors.isEmpty else { return (file, nil) }
        let isBinary = bytes.contains(0) || bytes.starts(with: "%PDF-".utf8)
        if !isBinary, let text = String(validating: bytes, as: UTF8.self) {
            bytes = Array(try Guardrails.redact(text, self.detectors).utf8)
        } else if !isBinary, file.mediaType.hasPrefix("text/") {
            // A page in another encoding has links and comments too. All bytes but those of a match stay as they are.
            let scalars = String(String.UnicodeScalarView(bytes.map(Unicode.Scalar.init)))
            bytes = try Guardrails.redact(scalars, self.detectors).unicodeScalars.map {
                UInt8(truncatingIfNeeded: $0.value)
            }
        }
        // Markup and encodings can hide a match.
        if let text = try await Self.text(of: file, bytes: bytes, guardian: self.guardian),
            case let redacted = try Guardrails.redact(text, self.detectors), redacted != text
        {
            let name = file.name + ".txt"
            return (
                ChatFile(name: name, mediaType: "text/plain", bytes: Array(redacted.utf8)),
                "left only the redacted text of"
            )
        }
        guard bytes != file.bytes else { return (file, nil) }
        return (ChatFile(name: file.name, mediaType: file.mediaType, bytes: bytes), "redacted parts of")
    }

    /// A PDF with a match becomes text, since its pages cannot be redacted.
    private func guarded(_ original: ChatFile) async throws -> ChatFile {
        var file = original
        file.name = try Guardrails.redact(file.name, self.detectors)
        if let blob = file.blob, self.withheld.contains(blob) { file.bytes = nil }
        guard let bytes = file.bytes, !self.detectors.isEmpty else { return file }
        guard let text = try await Self.text(of: file, bytes: bytes, isLoaded: true, guardian: self.guardian) else {
            StepActivity.current?.warn("the guardrails cannot check \(file.name), which has no text")
            return file
        }
        let redacted = try Guardrails.redact(text, self.detectors)
        guard redacted != text else { return file }
        return ChatFile(name: file.name, mediaType: "text/plain", bytes: Array(redacted.utf8), blob: file.blob)
    }
}
