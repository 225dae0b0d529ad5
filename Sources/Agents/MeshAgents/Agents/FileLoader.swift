internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshWorkers

/// Gives a model the bytes of the files that a request's messages refer to.
///
/// The files of the run's input reach the model, or the call fails. Those of earlier messages and of tools go with
/// them as far as there is room, the newest first. Of the others the model gets the names.
/// With a workspace a program can read every file, so none must reach the model, and large data does not.
struct FileLoader: ChatModel {
    /// With these, a model may still answer a request without files.
    private static let refusals = [AgentError.Code.modelUnsupportedInput, .modelRequestRejected]

    let model: any ChatModel
    let run: RunContext
    let guardian: OrphanGuard?
    /// Nil without a workspace.
    var inputs: WorkspaceInputs?

    private var hasWorkspace: Bool { self.inputs != nil }

    func room(for request: ChatRequest) -> Int? { self.model.room(for: request) }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        guard request.messages.contains(where: { $0.files != nil }) else {
            return try await self.model.chat(request, emit: emit)
        }
        let own = self.hasWorkspace ? [] : self.run.files
        let required = try await self.loading(request) { own.contains($0) ? try await self.loaded($0) : $0 }
        var room = RunFile.bytesMax - own.reduce(0) { $0 + $1.size }
        let whole = try await self.loading(required) { file in
            guard file.bytes == nil, file.blob != nil, file.size <= room else { return file }
            guard !self.hasWorkspace || Self.isReadable(file) else { return file }
            room -= file.size
            do { return try await self.loaded(file) } catch is AgentError { return file }
        }
        do { return try await self.model.chat(self.pointing(whole), emit: emit) } catch let error as AgentError
            where Self.refusals.contains(where: error.has) && whole != required
        {
            // A repair leaves out only the part that the refusal is about.
            guard error.refusal?.cause ?? .unknown == .unknown else { throw error }
            let reason = "the model gets only the names of the files of tools and earlier messages: \(error.message)"
            emit(.retry(reason: reason, after: .zero))
            StepActivity.current?.warn(reason)
            return try await self.model.chat(self.pointing(required), emit: emit)
        }
    }

    /// Tells the model where its user's files are. One that it does not get is not gone, so only that note remains.
    private func pointing(_ request: ChatRequest) throws -> ChatRequest {
        guard let inputs = self.inputs else { return request }
        var request = request
        let detectors = (self.model as? GuardedFiles)?.detectors ?? []
        for (index, message) in request.messages.enumerated() where message.role == .user {
            guard let files = message.files else { continue }
            for file in files where file.blob != nil || file.bytes != nil {
                let guarded = detectors.isEmpty ? "" : ", as the input guardrails have left it"
                let earlier =
                    "The file \(try Guardrails.redact(file.name, detectors)) was put into the workspace\(guarded)."
                request.messages[index].content += "\n\n[\(file.blob.flatMap { inputs.notes[$0] } ?? earlier)]"
            }
            let shown = files.filter { $0.bytes != nil || $0.blob == nil }
            request.messages[index].files = shown.isEmpty ? nil : shown
        }
        return request
    }

    private static func isReadable(_ file: ChatFile) -> Bool {
        ["image/", "audio/", "application/pdf", MediaType.word].contains(where: file.mediaType.hasPrefix)
            || file.size <= ToolLimits.resultBytesMax && DocumentFormat(mediaType: file.mediaType) != nil
    }

    private func loading(_ request: ChatRequest, _ load: (ChatFile) async throws -> ChatFile) async throws
        -> ChatRequest
    {
        var request = request
        for index in request.messages.indices.reversed() {
            for (position, file) in (request.messages[index].files ?? []).enumerated() {
                request.messages[index].files?[position] = try await load(file)
            }
        }
        return request
    }

    /// Models take few formats, so a document other than a PDF becomes text in UTF-8.
    private func loaded(_ file: ChatFile) async throws -> ChatFile {
        do {
            let bytes = try await self.run.bytes(of: file)
            guard let format = DocumentFormat(mediaType: file.mediaType, bytes: bytes), format != .pdf else {
                return ChatFile(name: file.name, mediaType: file.mediaType, bytes: bytes, blob: file.blob)
            }
            let document = try await format.read(bytes, guardian: self.guardian)
            if !document.warnings.isEmpty {
                StepActivity.current?.warn("parts of a file are left out; a note in its text names them")
            }
            let text = document.text + document.notes
            return ChatFile(name: file.name, mediaType: "text/plain", bytes: Array(text.utf8), blob: file.blob)
        } catch let error as AgentError {
            throw error.about(file.name)
        }
    }
}
