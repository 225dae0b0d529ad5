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
                transfers.keep(
                    ["href": "http://a/"], named: "download", of: "\(number)", for: batch, by: rule, secrets: []) != nil
            )
        }
        #expect(transfers.knowsRepository(of: batch))
    }

    private static let token = "0123456789abcdefghijklmnopqrstuvwxyzABCD"

    /// The rule for a download that a ticket's server at https://git.example.com has offered.
    private func storageRule(at href: String, authorization: String = "Other") throws -> NetworkRule {
        let rule = try NetworkRule(
            TicketRepository(
                url: "https://git.example.com/a.git", branch: "b", token: .environment("T"), allowsPrivate: true,
                ownCommits: NoCommits()))
        func request(_ method: HTTPMethod, _ path: String) throws -> ProxyRequest {
            try ProxyRequest(
                HTTPRequestHead(version: .http1_1, method: method, uri: "/a.git/info/lfs/" + path), to: rule.origin)
        }
        let (transfers, object) = (LFSTransfers(), String(repeating: "a", count: 64))
        let action: JSONValue = ["href": .string(href), "header": ["Authorization": .string(authorization)]]
        _ = transfers.keep(
            action, named: "download", of: object, for: try request(.POST, "objects/batch"), by: rule,
            secrets: [Self.token])
        return try transfers.offer(for: request(.GET, "\(LFSTransfers.segment)/download/\(object)")).storageRule()
    }

    @Test("a ticket's storage does not get the token, whatever name precedes it", arguments: ["", "a", "ab", "bot"])
    func repeatedToken(user: String) {
        let basic = Base64.encode(Array("\(user):\(Self.token)".utf8))
        for header in ["Basic \(basic)", "token \(Self.token)"] {
            #expect(throws: Refusal.self) { try self.storageRule(at: "https://s.example.com/", authorization: header) }
        }
        for target in ["?auth=Basic+\(basic)", "?a=%&b=%30\(Self.token.dropFirst())", Self.token] {
            #expect(throws: Refusal.self) { try self.storageRule(at: "https://s.example.com/" + target) }
        }
    }

    @Test("a ticket's storage keeps https, and may be private only on the server's own host")
    func storageOrigin() throws {
        #expect(throws: Refusal.self) { try self.storageRule(at: "http://git.example.com/a") }
        #expect(try self.storageRule(at: "https://git.example.com:9000/a").allowsPrivate)
        #expect(try !self.storageRule(at: "https://s.example.com/a").allowsPrivate)
    }
}

/// The agent has pushed nothing.
private struct NoCommits: OwnCommitStore {
    func load() -> [OwnCommit] { [] }
    func save(_ commits: [OwnCommit]) {}
}
