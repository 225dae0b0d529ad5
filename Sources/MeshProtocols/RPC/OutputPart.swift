internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshServices

/// A file that a run gives to its caller.
struct OutputFile: Sendable {
    enum Content: Sendable {
        case base64(String)
        case url(String)
    }

    /// The last two are how MCP's SDKs write an image.
    private static let typeFields = ["media_type", "mimeType", "mime_type"]
    private static let fields = Set(typeFields + ["name", "data", "url", "type"])

    var name: String
    var mediaType: String
    var content: Content

    init(name: String, mediaType: String, content: Content) {
        self.name = name
        self.mediaType = mediaType
        self.content = content
    }

    /// Nil unless the value has a `media_type` with either `data` in base64 or a `url`, and at most a `name` besides.
    init?(_ value: JSONValue) {
        guard let type = Self.typeFields.lazy.compactMap({ value[$0]?.string }).first, type.contains("/"),
            value.object?.allSatisfy({ $0.value == .null || Self.fields.contains($0.key) }) == true
        else { return nil }
        let name = value["name"]?.string
        switch (value.member("data"), value.member("url")) {
        case (.string("")?, nil) where Self.isDeclaration(value):
            self.init(name: name ?? "output", mediaType: type, content: .base64(""))
        case (.string(let data)?, nil):
            guard let file = try? ChatFile(data: data.standardBase64, name: name, mediaType: type, stem: "output")
            else { return nil }
            // A guess from the content is for models. The caller gets what the agent has said.
            let stated = type == "application/octet-stream" ? type : file.mediaType
            self.init(name: file.name, mediaType: stated, content: .base64(Base64.encode(file.bytes ?? [])))
        case (nil, .string(let url)?): self.init(name: name ?? "output", mediaType: type, content: .url(url))
        default: return nil
        }
    }

    init?(declaredBy value: JSONValue) {
        guard Self.isDeclaration(value) else { return nil }
        self.init(value)
    }

    /// Whether the object says that it is a file, in this project's way or in MCP's.
    fileprivate static func isDeclaration(_ value: JSONValue) -> Bool {
        value["type"] == "file" || (value["type"] == "image" || value["type"] == "audio") && value.member("data") != nil
    }
}

/// A piece of a run's output, for a protocol that tells files from text and data.
enum OutputPart: Sendable {
    case value(JSONValue)
    case file(OutputFile)

    var value: JSONValue? { if case .value(let value) = self { value } else { nil } }

    /// A declared file replaces its object, alone or in a list. Any other output stays whole for the callers that read
    /// it as data, and its files follow it. Only the bytes of declared files are not sent twice.
    static func parts(of output: JSONValue) -> [OutputPart] {
        if let file = OutputFile(declaredBy: output) { return [.file(file)] }
        if let elements = output.array, elements.contains(where: { OutputFile(declaredBy: $0) != nil }) {
            return elements.flatMap(Self.parts)
        }
        var files: [OutputPart] = []
        func collect(_ value: JSONValue) -> JSONValue {
            if let elements = value.array { return .array(elements.map(collect)) }
            guard let members = value.object else { return value }
            guard let file = OutputFile(value) else { return .object(members.mapValues(collect)) }
            files.append(.file(file))
            return OutputFile.isDeclaration(value) ? .object(members.filter { $0.key != "data" }) : value
        }
        let rest = collect(output)
        return [.value(rest)] + files
    }
}

extension RunFiles {
    /// The files that the tools of a completed run have returned. Those beyond `bytesMax` are links to this node.
    func toolFiles(of run: RunView, origin: String, bytesMax: Int, where isWanted: (RunFile) -> Bool = { _ in true })
        async throws -> [OutputFile]
    {
        guard run.status == .completed else { return [] }
        var files = [OutputFile]()
        var room = bytesMax
        for (index, file) in (run.files ?? []).enumerated() where file.step != nil && isWanted(file) {
            var output = file.link(at: index, of: run.id, origin: origin)
            if file.size <= room, files.count < RunFile.countMax {
                do { output.content = .base64(Base64.encode(try await self.file(at: index, ofRun: run.id))) } catch let
                    error as MeshError where error.code == .notFound
                {
                    continue
                }
                room -= file.size
            }
            files.append(output)
        }
        return files
    }
}

extension RunFile {
    func link(at index: Int, of run: String, origin: String) -> OutputFile {
        OutputFile(name: self.name, mediaType: self.mediaType, content: .url("\(origin)/v1/runs/\(run)/files/\(index)"))
    }
}

extension String {
    /// ProtoJSON and pydantic also write base64 with the alphabet for URLs, and without padding.
    var standardBase64: String {
        guard !self.hasPrefix("data:") else { return self }
        var bytes = Array(self.utf8)
        bytes.removeAll { $0 <= 0x20 }
        for (index, byte) in bytes.enumerated() where byte == UInt8(ascii: "-") || byte == UInt8(ascii: "_") {
            bytes[index] = UInt8(ascii: byte == UInt8(ascii: "-") ? "+" : "/")
        }
        return String(decoding: bytes + repeatElement(UInt8(ascii: "="), count: -bytes.count & 3), as: UTF8.self)
    }
}
