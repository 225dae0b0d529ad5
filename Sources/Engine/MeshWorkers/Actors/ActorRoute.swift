internal import MeshAPI
package import MeshCore
internal import MeshMailboxes

/// The code of an actor in one worker, as nodes tell each other.
public struct ActorCode: Codable, Hashable, Sendable {
    /// Its pattern, without the names of the placeholders.
    public var path: String
    public var version: String?
    public var methods: [String]?
    /// Those that a browser's token may call.
    package var browser: [String]?
    /// Those that only read.
    var reads: [String]?
    var tables: [String: TableKey]?
    /// In milliseconds.
    var timeout: UInt32?
    var isTransactional: Bool

    /// Nil for an element of `hello` that is not valid.
    init?(_ json: JSONValue) {
        guard let path = try? PathPattern(json["path"]?.string ?? ""),
            let contract = try? JSON.decode(ActorContract.self, from: JSON.encode(json))
        else { return nil }
        self.path = path.shapeText
        self.version = contract.version
        self.methods = contract.methods?.map(\.name)
        self.browser = contract.browserMethods
        self.reads = contract.reads
        if case let tables = contract.knownTables, !tables.isEmpty {
            self.tables = Dictionary(tables.map { ($0.name, $0.key) }) { $1 }
        }
        self.timeout = contract.turnMilliseconds
        self.isTransactional = contract.retryPolicy != nil
    }

    private enum CodingKeys: String, CodingKey {
        case path, version, methods, reads, tables
        case timeout = "timeout_ms"
        case isTransactional = "retries"
        case browser
    }
}

/// The workers that may run an actor's next turn.
public struct ActorRoute: Codable, Hashable, Sendable {
    /// What a message asks of the code.
    enum Need: Codable, Hashable, Sendable {
        case nothing
        /// A class that has methods. Those of timers and callbacks are not declared.
        case methods
        case method(String)
        /// A token's message needs code that has opened its method to browsers.
        case browserMethod(String)

        /// An unknown method goes to any class with methods, which refuses it.
        init(_ envelope: Envelope, to spec: WorkerActorSpec) {
            guard !envelope.isFromToken else {
                self = .browserMethod(Self.method(in: envelope.message.body) ?? "")
                return
            }
            guard let known = spec.versions?.methods, !known.isEmpty else {
                self = .nothing
                return
            }
            let method = Self.method(in: envelope.message.body)
            if let method, known.contains(method), envelope.kind == .ask || envelope.kind == .tell {
                self = .method(method)
            } else if envelope.kind == .ask || envelope.kind == .tell {
                self = method != nil && spec.contract?.methods != nil ? .methods : .nothing
            } else {
                // Only a class with methods can have set this timer or this callback.
                self = method != nil || envelope.callback != nil ? .methods : .nothing
            }
        }

        /// The SDKs and the gateway write the name first, so the arguments need no scan.
        private static func method(in body: [UInt8]) -> String? {
            let opening = #"{"$method":""#.utf8
            if body.starts(with: opening) {
                let name = body.dropFirst(opening.count).prefix { $0 != UInt8(ascii: "\"") }
                if !name.contains(UInt8(ascii: "\\")) { return String(decoding: name, as: UTF8.self) }
            }
            return jsonMembers(of: body)?["$method"].flatMap { try? JSON.decode(String.self, from: body[$0]) }
        }

        var methodName: String? {
            switch self {
            case .nothing, .methods: nil
            case .method(let name), .browserMethod(let name): name
            }
        }

        func isMet(by code: ActorCode?) -> Bool {
            switch self {
            case .nothing: true
            case .methods: code?.methods != nil
            case .method(let name): code?.methods?.contains(name) == true
            case .browserMethod(let name): code?.browser?.contains(name) == true
            }
        }
    }

    var name: String
    /// The deployed worker whose processes they must be. Nil admits only workers that are not deployed.
    var deployed: String?
    /// See `ActorCode.path`.
    var path: String
    var need = Need.nothing
    /// Nil admits all.
    var version: String?
    var instance: String?
    /// See `AgentRoute.suspicion`.
    var suspicion = 0

    init(to spec: WorkerActorSpec, at pattern: PathPattern) {
        self.name = spec.name
        self.deployed = spec.worker.flatMap { ReleaseID($0) == nil ? nil : $0 }
        self.path = pattern.shapeText
    }

    /// The target of all workers of the actor, whatever their code.
    var general: WorkerTarget { self.deployed.map { .deployed(worker: $0) } ?? .actor(self.name) }

    func admits(_ worker: WorkerView) -> Bool {
        let code = worker.actorCode?[self.name]
        return worker.serves(self.general) && (code?.path ?? self.path) == self.path && self.need.isMet(by: code)
            && (self.version == nil || self.version == code?.version)
            && (self.instance == nil || self.instance == worker.instance)
    }
}

extension PathPattern {
    /// The `shape` as a text.
    package var shapeText: String {
        self.shape.map { "/" + ($0 ?? "{}") }.joined()
    }
}
