import Foundation
import Logging
import MeshCore
import MeshMembership
import MeshTransport
import Testing

@testable import MeshDaemon

@Suite("The format of a data directory", .timeLimit(.minutes(10)))
struct DirectoryFormatTests {
    private struct Release: PeerHandler {
        let protocols: ClosedRange<UInt8>
        func received(_ frame: PeerFrame, from node: NodeID) {}
        func disconnected(_ node: NodeID) {}
    }

    private let mesh = MeshID(cluster: .random())
    private let keys = MeshKeys.generate()

    /// Runs `body` beside a member whose hello offers these protocols, and returns that member's address.
    @discardableResult
    private func withMember(offering protocols: ClosedRange<UInt8>, _ body: (Endpoint) async throws -> Void)
        async throws
        -> Endpoint
    {
        let configuration = MeshNetwork.Configuration(
            identity: .generate(), boot: Boot(epoch: 1, nonce: 1), cluster: self.mesh.network, keys: self.keys,
            name: "member", bind: HostAndPort(host: "127.0.0.1", port: 0))
        let network = MeshNetwork(configuration, logger: Logger(label: "member") { _ in SwiftLogNoOpLogHandler() })
        let address = try await network.start(handler: Release(protocols: protocols)).bound
        let running = Task { await network.run() }
        defer { running.cancel() }
        try await body(address)
        running.cancel()
        await running.value
        return address
    }

    /// The refusal of a start on a directory of this format. The test fails if the check changes a file.
    private func refusal(format: Int?, members: [Endpoint], seeds: [Endpoint] = []) async throws -> MeshError? {
        try await withDirectory { path in
            let directory = try DataDirectory(creating: path)
            try directory.save(self.keys, of: self.mesh)
            let remembered = members.map {
                MemberDescription(
                    id: NodeID(high: 1, low: 2), boot: Boot(epoch: 1, nonce: 1), endpoint: $0, name: "member")
            }
            try directory.remember(members: MembersFile.encode(remembered))
            if let format { try FileIO.replace(path + "/format", with: Array("\(format) 0.0.1\n".utf8)) }
            let before = try self.files(in: path)
            var refusal: MeshError?
            do {
                try directory.requireKnownFormat()
                try await directory.requireNoOlderMember(
                    seeds: seeds.map { HostAndPort(host: $0.address, port: $0.port) })
            } catch let error as MeshError { refusal = error }
            #expect(try self.files(in: path) == before)
            return refusal
        }
    }

    private func files(in path: String) throws -> [String: Data] {
        try FileManager.default.contentsOfDirectory(atPath: path).reduce(into: [:]) { files, name in
            files[name] = FileManager.default.contents(atPath: path + "/" + name)
        }
    }

    @Test(
        "an older directory is refused while a member or a seed has not reached 0.7.0 with its whole mesh",
        arguments: [nil, 1, 6] as [Int?], [6...6, 12...12, 12...13, 6...13] as [ClosedRange<UInt8>])
    func olderMember(format: Int?, protocols: ClosedRange<UInt8>) async throws {
        try await self.withMember(offering: protocols) { address in
            let ofMember = try await self.refusal(format: format, members: [address])
            let ofSeed = try await self.refusal(format: format, members: [], seeds: [address])
            for refusal in [ofMember, ofSeed] {
                #expect(refusal?.code == .conflict && refusal?.hint == StreamRefusal.olderReleaseFix)
                #expect(refusal?.message.hasPrefix("the node at \(address) runs a release before 0.7.0") == true)
            }
        }
    }

    @Test(
        "an older directory opens beside members of 0.7.0 or later, and beside stopped ones",
        arguments: [13...13, 13...14, 14...14] as [ClosedRange<UInt8>])
    func newerMember(protocols: ClosedRange<UInt8>) async throws {
        let stopped = try await self.withMember(offering: protocols) { address in
            let refusal = try await self.refusal(format: 6, members: [address])
            #expect(refusal == nil)
        }
        let refusal = try await self.refusal(format: 6, members: [stopped])
        #expect(refusal == nil)
    }

    @Test("an older member does not stop a directory that its release could not open anyway", arguments: [7, 8])
    func currentDirectory(format: Int) async throws {
        try await self.withMember(offering: 12...12) { address in
            let refusal = try await self.refusal(format: format, members: [address])
            #expect(refusal == nil)
        }
    }

    @Test("a later format is refused") func laterFormat() async throws {
        let refusal = try await self.refusal(format: 9, members: [])
        #expect(refusal?.message.contains("has format 9") == true)
    }
}
