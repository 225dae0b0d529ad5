internal import FoundationEssentials
public import MeshAPI

/// An image or a document for the input of an agent on a mesh.
///
/// ```swift
/// let answer = try await client.ask(support, "What is broken?", files: [InputFile(path: "photo.jpg")])
/// ```
public struct InputFile: Sendable {
    /// The name that the model sees.
    public var name: String
    /// The content.
    public var bytes: [UInt8]
    /// Such as `image/png`. Without it, the node goes by the content and the name.
    public var mediaType: String?

    /// Creates a file from its content.
    public init(name: String, bytes: [UInt8], mediaType: String? = nil) {
        self.name = name
        self.bytes = bytes
        self.mediaType = mediaType
    }

    /// Reads a file of this machine.
    public init(path: String, mediaType: String? = nil) throws(AgentError) {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw AgentError(.invalidArgument, "cannot read \(path)", hint: "check the path and its permissions")
        }
        self.init(name: String(path.split(separator: "/").last ?? ""), bytes: Array(data), mediaType: mediaType)
    }

    var fields: [String: String] {
        ["name": self.name, "data": Data(self.bytes).base64EncodedString(), "media_type": self.mediaType]
            .compactMapValues { $0 }
    }
}
