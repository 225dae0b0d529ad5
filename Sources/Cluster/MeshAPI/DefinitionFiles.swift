public import MeshCore
public import MeshPlacement

/// The texts of several definition files, which are applied together: all or none.
public struct DefinitionFiles: Hashable, Sendable, Codable {
    public struct File: Hashable, Sendable, Codable {
        /// Used in error messages only; empty for a request's plain body.
        public var name: String
        public var text: String
        /// The absolute directory of the file, if its commands name files there. It becomes their `Exec.origin`.
        public var directory: String?

        public init(name: String, text: String) {
            self.name = name
            self.text = text
        }
    }

    /// Marks a body of `POST /v1/definitions` as this type in JSON.
    public static let contentType = "application/vnd.meshnode.files+json"

    /// Carries `File.directory`, percent-encoded, for a body that is a single file.
    public static let directoryHeader = "Meshnode-Directory"

    public var files: [File]
    /// Warnings about the files of a directory that were left out. They are not sent.
    public var skipped: [String] = []

    private enum CodingKeys: String, CodingKey { case files }

    public init(_ files: [File]) { self.files = files }

    public init(json: [UInt8]) throws(MeshError) {
        guard let decoded = try? JSON.decode(Self.self, from: json), !decoded.files.isEmpty else {
            throw MeshError(
                .invalidArgument, "the body is not a list of files",
                hint: #"write {"files":[{"name":"a.yaml","text":"..."}]}"#)
        }
        self = decoded
    }

    /// The definitions of all files. An error names its file, and a name may be defined in one file only.
    public func definitions(
        using read: ([UInt8]) throws(MeshError) -> [ActorDefinition]
    ) throws(MeshError) -> [ActorDefinition] {
        var all: [ActorDefinition] = []
        var origins: [String: String] = [:]
        for file in self.files {
            let definitions: [ActorDefinition]
            do { definitions = try read(Array(file.text.utf8)) } catch {
                throw file.name.isEmpty
                    ? error : MeshError(error.code, "\(file.name): \(error.message)", hint: error.hint)
            }
            for definition in definitions {
                guard let first = origins.updateValue(file.name, forKey: definition.name) else { continue }
                throw MeshError(
                    .invalidArgument,
                    "\(file.name): '\(ActorDefinition.name(inKey: definition.name))' is already defined in \(first)",
                    hint: "rename or remove one of the two")
            }
            guard file.directory?.hasPrefix("/") ?? true else {
                throw MeshError(.invalidArgument, "the directory of a definition file must be an absolute path")
            }
            all += definitions.map { $0.withOrigin(file.directory) }
        }
        return all
    }
}

extension DefinitionFiles.File {
    public init(name: String, bytes: [UInt8]) throws(MeshError) {
        do { self.init(name: name, text: try TextEncoding.decode(bytes)) } catch {
            throw name.isEmpty ? error : MeshError(error.code, "\(name): \(error.message)", hint: error.hint)
        }
    }
}
