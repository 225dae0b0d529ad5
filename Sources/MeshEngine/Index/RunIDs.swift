internal import MeshAPI
internal import MeshCore

/// Finds the runs whose ids begin with a text, in the keys `r/ID` of their partitions.
struct RunIDs: PartitionQuery {
    static let serviceName = "run-ids"
    static let prefix = "r/"
    private static let countMax = 16

    var start: String

    func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [String] {
        let prefix = Self.prefix + self.start
        return try await mesh.entries(prefix: prefix, from: prefix, limit: Self.countMax, in: partition)
            .map { String(decoding: $0.key.dropFirst(Self.prefix.count), as: UTF8.self) }
    }

    func merge(_ results: [[String]]) -> [String] { Array(results.joined().sorted().prefix(Self.countMax)) }
}

extension AgentService {
    /// The id of the one run that begins with these 8 to 31 digits. Any other text is returned as it is.
    public func runID(for text: String) async throws -> String {
        guard 8..<32 ~= text.utf8.count, text.allSatisfy({ $0.isASCII && $0.isHexDigit }) else { return text }
        var ids: [String] = []
        for id in try await self.engine.gather(RunIDs(start: text)) + self.oldIDs(withPrefix: text) {
            if try await self.record(of: id) != nil { ids.append(id) }
        }
        guard ids.count < 2 else {
            throw MeshError(
                .invalidArgument, "several runs begin with '\(text)'",
                hint: "give more digits: \(ids.prefix(4).joined(separator: ", "))")
        }
        return ids.first ?? text
    }
}
