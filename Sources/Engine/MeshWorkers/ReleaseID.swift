internal import MeshCore
package import MeshPlacement

/// One deployed version of a project, or one of that version's workers. It is stored as its `description`.
package struct ReleaseID: Hashable, Sendable, LosslessStringConvertible {
    package static let projectBytesMax = 40
    package static let versionDigits = 12
    /// With these limits, the description is a valid name for a `kind: Worker`.
    package static let workersMax = 64
    private static let marker = "deploy-"

    package let project: String
    package let version: String
    package let worker: Int?

    package init(project: String, version: String, worker: Int? = nil) {
        self.project = project
        self.version = version
        self.worker = worker
    }

    package init?(_ text: String) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard 2...3 ~= parts.count, parts[1].hasPrefix(Self.marker) else { return nil }
        let version = String(parts[1].dropFirst(Self.marker.count))
        self.init(project: String(parts[0]), version: version, worker: parts.count == 3 ? Int(parts[2]) : nil)
        guard Self.isProject(self.project), version.count == Self.versionDigits, version.allSatisfy(\.isHexDigit),
            self.description == text
        else { return nil }
    }

    package static func isProject(_ name: String) -> Bool {
        ActorDefinition.isName(name) && name.utf8.count <= Self.projectBytesMax
    }

    package var description: String {
        self.project + "." + Self.marker + self.version + (self.worker.map { ".\($0)" } ?? "")
    }

    /// The version without a worker.
    package var whole: ReleaseID { ReleaseID(project: self.project, version: self.version) }
}

extension ReleaseID: Codable {
    package init(from decoder: any Decoder) throws {
        guard let release = ReleaseID(try String(from: decoder)) else {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "not a deployed version"))
        }
        self = release
    }

    package func encode(to encoder: any Encoder) throws { try self.description.encode(to: encoder) }
}

extension ActorDefinition {
    /// The version that has deployed this agent, with the worker that executes it. Like `team`, the path holds it.
    package var release: ReleaseID? {
        let segments = self.path.segments
        guard segments.count == 5, segments[0] == .literal("meshnode"), segments[1] == .literal("release"),
            case .literal(let text) = segments[2]
        else { return nil }
        return ReleaseID(text)
    }

    package func deployed(as release: ReleaseID) throws -> ActorDefinition {
        var definition = self
        definition.path = try PathPattern("/meshnode/release/\(release)/\(self.name)")
        return definition
    }
}
