import MeshAPI
import MeshDocuments
import MeshModels
import NIOHTTP1
import Testing

@testable import MeshSandbox

struct SandboxParsingTests {
    private struct Limits: Decodable {
        let image: SandboxImage?

        init(from decoder: any Decoder) throws { self.image = try SandboxImage(in: FieldReader(decoder)) }
    }

    private func image(_ name: String) throws -> SandboxImage? {
        try Document(["image": .string(name)] as JSONValue).decode(Limits.self).image
    }

    @Test(
        "only an address is taken for loopback, and no name that resembles one",
        arguments: [("127.0.0.1:5000", true), ("localhost", true), ("127.0.0.-0", false), ("0127.0.0.1", false)])
    func loopback(host: String, isLoopback: Bool) throws {
        #expect(try self.image(host + "/ci")?.isOnLoopback == isLoopback)
    }

    @Test("an image's host is refused if it is not ASCII")
    func foreignHost() { #expect(throws: DocumentError.self) { try self.image("é.example/ci") } }

    @Test("a call still knows its repository after thousands of offers")
    func manyOffers() throws {
        let url = "https://git.example.com/a.git"
        let rule = try NetworkRule(
            TicketRepository(
                url: url, branch: "b", token: .environment("T"), allowsPrivate: false, ownCommits: NoCommits()))
        func request(_ method: HTTPMethod, _ path: String) throws -> ProxyRequest {
            try ProxyRequest(
                HTTPRequestHead(version: .http1_1, method: method, uri: "/a.git/info/" + path), to: rule.origin)
        }
        let transfers = LFSTransfers()
        let headers: HTTPHeaders = ["Content-Type": "application/x-git-upload-pack-advertisement"]
        transfers.note(
            HTTPResponseHead(version: .http1_1, status: .ok, headers: headers), to: try request(.GET, "refs"))
        let batch = try request(.POST, "lfs/objects/batch")
        for number in 0...2 * LFSBatch.objectsMax {
            try #require(
                transfers.keep(["href": "http://a/"], named: "download", of: "\(number)", for: batch, by: rule) != nil)
        }
        #expect(transfers.knowsRepository(of: batch))
    }
}

/// The agent has pushed nothing.
private struct NoCommits: OwnCommitStore {
    func load() -> [OwnCommit] { [] }
    func save(_ commits: [OwnCommit]) {}
}
