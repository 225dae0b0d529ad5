internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

/// A file part of a client's message.
struct A2AFile: Sendable {
    private static let modelTypes =
        [
            "text/*", "image/*", "audio/*", "application/pdf", "application/json", "application/xml",
            "application/yaml",
            "application/xhtml+xml", "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        ] + DocumentFormat.optionalMediaTypes
    private static let codeTypes = ["video/*", "application/zip", "application/gzip", "application/octet-stream"]

    private let index: Int
    private let content: OutputFile.Content
    private let name: String?
    private let mediaType: String?

    /// Nil for another kind of part.
    init?(_ part: JSONValue, at index: Int) throws(RPCError) {
        let legacy = try part.optionalObject("file")
        let (bytes, url) = legacy == nil ? ("raw", "url") : ("bytes", "uri")
        let fields = legacy ?? part
        guard legacy != nil || (fields.member(bytes) ?? fields.member(url)) != nil else { return nil }
        switch (try fields.optionalString(bytes), try fields.optionalString(url)) {
        case (let data?, nil): self.content = .base64(data)
        case (nil, let address?): self.content = address.hasPrefix("data:") ? .base64(address) : .url(address)
        default: throw RPCError(.invalidParams, "the file in parts[\(index)] must have either '\(bytes)' or '\(url)'")
        }
        guard (part.member("text") ?? part.member("data")) == nil else {
            throw RPCError(.invalidParams, "parts[\(index)] has a file and other content; make them two parts")
        }
        self.index = index
        self.name = try fields.optionalString(legacy == nil ? "filename" : "name")
        self.mediaType = try fields.optionalString(legacy == nil ? "mediaType" : "mimeType")
    }

    /// The media types of the files that an agent takes.
    static func types(for agent: AgentContract) -> [String] {
        agent.kind == "Workflow" ? [] : Self.modelTypes + (agent.kind == "Agent" ? [] : Self.codeTypes)
    }

    /// Equal for a message that repeats this one.
    var fingerprint: String {
        switch self.content {
        case .base64(let text), .url(let text): digest(self.name ?? "", text)
        }
    }

    /// Decodes or fetches the files, and checks them against what the agent takes.
    static func load(_ files: [A2AFile], for agent: AgentContract, using service: AgentService) async throws
        -> [ChatFile]
    {
        guard files.count <= RunFile.countMax else {
            throw MeshError(.tooLarge, "a run takes at most \(RunFile.limits)")
        }
        // Nothing is fetched for an agent that takes no files.
        if Self.types(for: agent).isEmpty { try files.first?.check(files.first?.mediaType ?? "a file", for: agent) }
        var loaded = [ChatFile]()
        var room = RunFile.bytesMax
        for part in files {
            let file: ChatFile
            do { file = try await part.load(bytesMax: max(0, room), using: service) } catch var error as MeshError {
                error.message = "the file in parts[\(part.index)]: \(error.message)"
                throw error
            }
            try part.check(file.mediaType, for: agent)
            loaded.append(file)
            room -= file.size
        }
        return loaded
    }

    private func load(bytesMax: Int, using service: AgentService) async throws -> ChatFile {
        let stem = "file-\(self.index + 1)"
        switch self.content {
        case .base64(let data):
            return try ChatFile(data: data.standardBase64, name: self.name, mediaType: self.mediaType, stem: stem)
        case .url(let url):
            let (bytes, served) = try await service.files.download(url, bytesMax: bytesMax)
            let segments = url.prefix { $0 != "?" && $0 != "#" }.split(separator: "/").dropFirst(2)
            let last = segments.last.flatMap { percentDecoded($0) }.flatMap { $0.utf8.count <= 255 ? $0 : nil }
            return try ChatFile(
                data: Base64.encode(bytes), name: self.name ?? last, mediaType: self.mediaType ?? served, stem: stem)
        }
    }

    /// Code also gets the formats of vendors, such as spreadsheets.
    private func check(_ type: String, for agent: AgentContract) throws(RPCError) {
        let types = Self.types(for: agent)
        let takesAny = types.contains("application/octet-stream")
        guard !types.contains(type), !types.contains(type.prefix { $0 != "/" } + "/*"),
            !(takesAny && type.hasPrefix("application/vnd."))
        else { return }
        let advice =
            types.isEmpty
            ? "it takes no files" : takesAny ? "send it as application/octet-stream" : "its card lists the types"
        throw RPCError(
            .contentTypeNotSupported, "\(agent.name) does not take \(type) in parts[\(self.index)]; \(advice)")
    }
}
