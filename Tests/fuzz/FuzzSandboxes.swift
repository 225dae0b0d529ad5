import Glibc
import MeshAPI
import MeshDocuments
import MeshModels
import MeshWorkspaces
import NIOCore
import NIOHTTP1

@testable import MeshSandbox

/// The bodies of Git LFS that pass a sandbox's proxy, and the names and patterns in a tool's definition.
@Sendable func fuzzSandboxes(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 8
    let rest = input.rest()
    let lines = rest.split(separator: 0x0A, maxSplits: 1, omittingEmptySubsequences: false)
    let (first, second) = (String(decoding: lines[0], as: UTF8.self), String(decoding: lines.last ?? [], as: UTF8.self))
    switch kind {
    case 0: lfsRequest(rest)
    case 1, 2, 3:
        do { try lfsAnswer(rest, to: kind == 1 ? "download" : "upload", status: kind == 3 ? .unauthorized : .ok) } catch
        {
            fatalError("the batch is refused: \(error)")
        }
    case 4: image(named: first)
    case 5, 6: push(pattern: first, name: second)
    default: gitPattern(first, path: second)
    }
}

private struct SandboxFields: Decodable {
    let image: SandboxImage?
    var push: PushPatterns

    init(from decoder: any Decoder) throws {
        self.image = try SandboxImage(in: FieldReader(decoder))
        self.push = try PushPatterns(in: FieldReader(decoder))
    }

    static func read(_ json: JSONValue) -> Self? { try? Document(json).decode(Self.self) }
}

/// What the server gets is read as the proxy has read the original.
private func lfsRequest(_ bytes: [UInt8]) {
    if let body = try? LFSLocks.body(from: bytes) {
        let again = (try? LFSLocks.body(from: body)).flatMap { try? JSON.decode(JSONValue.self, from: $0) }
        require(again == (try? JSON.decode(JSONValue.self, from: body)), "a request for locks came back as another")
        require(Set(again?.object?.keys ?? [""]).isSubset(of: ["ref", "cursor", "limit"]), "another field has passed")
    }
    guard let batch = try? LFSBatch(bytes) else { return }
    let again = try? LFSBatch(batch.body)
    require(again?.isUpload == batch.isUpload && again?.sizes == batch.sizes, "a batch came back as another")
}

/// The program gets only the proxy's URLs, and none of the server's headers.
private func lfsAnswer(_ bytes: [UInt8], to operation: String, status: HTTPResponseStatus) throws {
    let id = String(repeating: "a", count: 64)
    let asked: JSONValue = ["operation": .string(operation), "objects": [["oid": .string(id), "size": 1]]]
    let rule = try NetworkRule(
        TicketRepository(
            url: "https://git.example.com/a.git", branch: "b", token: .environment("T"), allowsPrivate: false,
            ownCommits: NoCommits()))
    var head = HTTPRequestHead(version: .http1_1, method: .POST, uri: "/a.git/info/lfs/objects/batch")
    let admitted = try AdmittedRequest(
        ProxyRequest(head, to: rule.origin), by: rule, batch: LFSBatch(JSON.encode(asked)))
    let answer = LFSAnswer(admitted: admitted, transfers: LFSTransfers())
    guard let piece = try? answer.replacing(HTTPResponseHead(version: .http1_1, status: status), body: bytes) else {
        return
    }
    let json = try JSON.decode(JSONValue.self, from: piece.body.flatMap { Array(buffer: $0) })
    for object in json["objects"]?.array ?? [] {
        require(object["oid"]?.string == id && object["size"] == 1, "another object has passed")
        for (name, action) in object["actions"]?.object ?? JSONObject() {
            (head.method, head.uri) = (
                name == "download" ? .GET : name == "upload" ? .PUT : .POST,
                "/a.git/info/lfs/\(LFSTransfers.segment)/\(name)/\(id)"
            )
            require((name == "download") == (operation == "download"), "a batch to \(operation) allows to \(name)")
            require(action["href"]?.string == rule.origin.description + head.uri, "a foreign URL has passed")
            require(Set(action.object?.keys ?? []).isSubset(of: ["href", "expires_in"]), "a header has passed")
            let offer = try answer.transfers.offer(for: ProxyRequest(head, to: rule.origin))
            let sent = [offer.origin.description, offer.target.text] + offer.headers.map { $0.name + $0.value }
            require(sent.joined().utf8.allSatisfy { 0x20..<0x7F ~= $0 }, "an offer could split a request")
        }
    }
}

private func image(named name: String) {
    guard let image = SandboxFields.read(["image": .string(name)])?.image,
        case .registry(let host, let repository, let tag, let digest) = image.source
    else { return }
    let whole = repository + (tag.map { ":" + $0 } ?? "") + (digest.map { "@" + $0 } ?? "")
    require(whole.utf8.allSatisfy { 0x21..<0x7F ~= $0 && !"%?#\\".utf8.contains($0) }, "\(whole) is not plain")
    if whole.utf8.count <= 512 {
        let again = SandboxFields.read(["image": .string(whole)])?.image?.source
        require(again.map { "\($0)" } == "\(image.source)", "\(name) came back as another image")
    }
    guard image.isOnLoopback, case let machine = String(host.prefix { $0 != ":" }), machine != "localhost" else {
        return
    }
    var address = in_addr()
    require(unsafe inet_pton(AF_INET, machine, &address) == 1 && machine.hasPrefix("127."), "\(host) is not loopback")
}

private func push(pattern: String, name: String) {
    // Whatever a session is called, it gets at most its own branch.
    guard var own = SandboxFields.read(["push": "agent/{{ session_id }}"])?.push else { fatalError("no template") }
    own.bind(to: name)
    for branch in ["agent/" + pattern, pattern, "agent/" + name.replacing("*", with: "x")] where own.allows(branch) {
        require(branch.utf8.elementsEqual("agent/\(name)".utf8), "the session \(name) may push to \(branch)")
    }
    guard var push = SandboxFields.read(["push": .string(pattern)])?.push else { return }
    push.bind(to: name)
    guard let text = push.patterns.first, PushCommands.isBranchName(name) else { return }
    require(push.allows(name) == matchesInLibc(text, name, flags: 0), "\(text) is wrong about \(name)")
}

private func gitPattern(_ text: String, path: String) {
    guard let pattern = GitPattern(text), let workPath = WorkPath(path) else { return }
    let matches = pattern.matches(workPath, isDirectory: true)
    require(matches || !pattern.matches(workPath, isDirectory: false), "\(text) matches only a file")
    // With these, git's patterns differ from the shell's.
    guard text.utf8.allSatisfy({ $0 > 0x20 && !"[\\".utf8.contains($0) }), !text.utf8.contains("**".utf8),
        text.utf8.first == 0x2F, text.utf8.last != 0x2F
    else { return }
    require(matches == matchesInLibc(text, "/" + path, flags: FNM_PATHNAME), "\(text) is wrong about \(path)")
}

private func matchesInLibc(_ pattern: String, _ name: String, flags: CInt) -> Bool {
    unsafe fnmatch(pattern, name, flags) == 0
}

/// The agent has pushed nothing.
private struct NoCommits: OwnCommitStore {
    func load() -> [OwnCommit] { [] }
    func save(_ commits: [OwnCommit]) {}
}
