internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import NIOPosix
internal import Synchronization
internal import SystemPackage

/// Shares the cached files with the other members, and agrees with them on who asks the hub.
///
/// A member names a file by its checksum, never by a path.
final class PeerFiles: MeshService {
    /// A member that has a file.
    struct Holder: Sendable {
        var node: NodeID
        var name: String
        var size: Int
    }

    private enum Question: Codable {
        case state(subject: String, asker: String)
        /// The answer is the bytes, and empty if they cannot be read.
        case read(checksum: String, offset: Int, count: Int)
        case cachedPin(key: String)
    }

    private struct State: Codable, Sendable {
        var isClaimed: Bool
        /// Of the cached file whose checksum is the subject.
        var size: Int?
    }

    private static let questionTimeout = Duration.seconds(5)
    private static let readTimeout = Duration.seconds(20)
    /// After so long a node works on a subject although another one claims it.
    private static let claimTimeout = Duration.seconds(3_600)

    let name = "serving.weights"
    private let mesh: any MeshClient
    private let catalog: DeploymentCatalog
    private let cache: WeightsCache
    private let claims: Mutex<Claims>

    init(mesh: any MeshClient, catalog: DeploymentCatalog, cache: WeightsCache) {
        self.mesh = mesh
        self.catalog = catalog
        self.cache = cache
        self.claims = Mutex(Claims(of: mesh.localNode))
    }

    // MARK: Asking

    /// Waits until a member has the file whose checksum is `subject`, or until no other member works on the subject.
    /// In the second case it returns nil, and this node has the claim until `release`.
    ///
    /// A claim ends with its node, and its work has its own timeouts.
    func holderOrClaim(_ subject: String, except failed: Set<NodeID> = [], progress: (String) -> Void) async throws
        -> Holder?
    {
        let deadline = ContinuousClock.now + Self.claimTimeout
        let question = Question.state(subject: subject, asker: self.mesh.localNode.description)
        while true {
            if self.claims.withLock({ $0.begin(subject) }) {
                let states = await self.askOthers(question, for: State.self)
                let holders = states.compactMap { node, state in
                    state.size.map { Holder(node: node, name: self.mesh.name(of: node), size: $0) }
                }
                let holder = holders.filter { !failed.contains($0.node) }.randomElement()
                let rival = states.first { $0.value.isClaimed }?.key
                let mayWork = holder == nil && (rival == nil || ContinuousClock.now > deadline) && !Task.isCancelled
                if mayWork, self.claims.withLock({ $0.hold(subject) }) { return nil }
                self.release(subject)
                if let holder { return holder }
                if let rival { progress("waiting for the download on \(self.mesh.name(of: rival))") }
            }
            try await Task.sleep(for: .milliseconds(Int.random(in: 100...600)))
        }
    }

    func release(_ subject: String) { self.claims.withLock { $0.release(subject) } }

    /// Nil if the member does not send all of the range.
    func read(_ range: Range<Int>, of checksum: String, from node: NodeID) async -> [UInt8]? {
        let question = JSON.encode(Question.read(checksum: checksum, offset: range.lowerBound, count: range.count))
        let bytes = try? await self.mesh.request(question, of: self.name, on: node, timeout: Self.readTimeout)
        return bytes?.count == range.count ? bytes : nil
    }

    /// The pin that the cached files of another member make up.
    func cachedPin(of key: String, source: String) async -> WeightsPin? {
        await self.askOthers(.cachedPin(key: key), for: WeightsPin.self).values.first { $0.source == source }
    }

    /// Leaves out the members that do not answer.
    private func askOthers<Answer: Decodable & Sendable>(_ question: Question, for _: Answer.Type) async
        -> [NodeID: Answer]
    {
        let body = JSON.encode(question)
        let answers = await withTaskGroup(of: (NodeID, [UInt8]?).self) { group in
            for node in self.mesh.members where node != self.mesh.localNode {
                group.addTask {
                    let answer = try? await self.mesh.request(
                        body, of: self.name, on: node, timeout: Self.questionTimeout)
                    return (node, answer)
                }
            }
            var answers: [NodeID: [UInt8]] = [:]
            for await (node, answer) in group { answers[node] = answer }
            return answers
        }
        return answers.compactMapValues { try? JSON.decode(Answer.self, from: $0) }
    }

    // MARK: Answering

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let question = try? JSON.decode(Question.self, from: request) else { return [] }
        switch question {
        case .state(let subject, let asker):
            guard let node = NodeID(asker) else { return [] }
            // A download is cached before its claim ends, so in this order the asker sees one of the two.
            let isClaimed = self.claims.withLock { $0.defend(subject, against: node) }
            let size = try? await NIOThreadPool.singleton.runIfActive { try self.size(of: subject) }
            return JSON.encode(State(isClaimed: isClaimed, size: size))
        case .read(let checksum, let offset, let count):
            guard offset >= 0, count > 0, count <= ChunkSize.bytesMax else { return [] }
            let bytes = try? await NIOThreadPool.singleton.runIfActive {
                try self.withFile(checksum) { try $0.bytes(at: offset, countMax: count) }
            }
            return bytes ?? []
        case .cachedPin(let key):
            guard let deployment = self.catalog[key], let sources = HubSources(deployment),
                let pin = try? await self.cache.pin(of: sources)
            else { return [] }
            return JSON.encode(pin)
        }
    }

    private func size(of checksum: String) throws -> Int {
        if isSHA256(checksum), self.cache.paths(withChecksum: checksum).isEmpty { self.cache.scan() }
        return try self.withFile(checksum) { Int(try $0.seek(offset: 0, from: .end)) }
    }

    private func withFile<Value>(_ checksum: String, _ body: (FileDescriptor) throws -> Value) throws -> Value {
        guard let path = self.cache.paths(withChecksum: checksum).first else { throw Errno.noSuchFileOrDirectory }
        let file = try FileDescriptor.open(FilePath(path), .readOnly, options: .closeOnExec)
        defer { try? file.close() }
        return try body(file)
    }
}
