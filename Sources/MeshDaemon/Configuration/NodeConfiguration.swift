public import Logging
internal import MeshCore
public import MeshDocuments
public import MeshMembership
internal import MeshPlacement
internal import MeshStorage

/// Everything `meshnode start` was told, typed and checked; `settings` says where each value came from.
public struct NodeConfiguration: Sendable {
    public enum Profile: String, Sendable, CaseIterable {
        case lan, local, wan

        var membership: Membership.Configuration {
            switch self {
            case .lan: .lan
            case .local: .local
            case .wan: .wan
            }
        }
    }

    public enum LogFormat: String, Sendable, CaseIterable { case text, json }

    static let portDefault: UInt16 = 7946
    package static let httpPortDefault: UInt16 = 7950

    /// The data directory, absolute.
    public var data = ""
    public var name = ""
    /// UDP and TCP of the mesh; port 0 lets the system choose.
    public var bind = HostPort(host: "0.0.0.0", port: Self.portDefault)
    /// What peers are told instead of the bound address; port 0 stands for the bound port.
    public var advertise: HostPort?
    /// nil switches HTTP over TCP off; the socket in the data directory stays.
    public var http: HostPort? = HostPort(host: "127.0.0.1", port: Self.httpPortDefault)
    public var access = AccessSettings()
    /// The most connections of each HTTP listener; the open file limit may lower it.
    public var maxConnections = 20_000
    /// Runs that execute on this node at once; the open file limit may lower it.
    public var maxRuns = 10_000
    /// Runs of one agent that may wait in the whole mesh.
    public var maxBacklog = 100_000
    /// Actors that this node keeps active. Beyond it, the longest idle ones stop.
    public var maxActiveActors = 50_000
    /// How long the runs that are started through this node are kept after their end.
    public var runRetention = Duration.seconds(7 * 86_400)
    public var sessionRetention: Duration?
    /// Names, addresses and CIDR blocks that push notifications may reach although they are not public.
    public var pushHosts: [String] = []
    public var fileHosts: [String] = []
    /// Directories that every `run_code` may read.
    public var sandboxEnvironments: [String] = []
    var a2aHasSnakeCase = true
    public var profile = Profile.lan
    public var zone = ""
    /// Sorted by key, keys unique; so are the capabilities.
    public var tags: [Label] = []
    public var capabilities: [Label] = []
    /// Which driver's library tells about GPUs.
    public var nvml = NVMLSetting.automatic
    /// Which program lists the GPUs of other vendors. Nil leaves it to `nvml`.
    public var lister: ListerSetting?
    /// The number of replicas of each partition, if this node begins a mesh.
    public var replicas = MeshSettings().replicas
    /// The node lends its hardware, and asks for no vote and no replica.
    var declinesReplicas = false
    /// What the database may keep in memory.
    public var memory = ByteCountText(RocksStorage.memoryDefault)
    /// A directory whose definitions the node applies and watches.
    public var definitions: String?
    public var logFormat = LogFormat.text
    public var logLevel = Logger.Level.info
    /// Seeds; empty to create a mesh or to resume one.
    public var join: [HostPort] = []
    /// The join token, from the flag, the environment or the file of `tokenFile`; not yet parsed.
    public var token: String?
    public var tokenFile: String?
    /// For turns in flight and for handing over partitions when the node stops. It has no setting.
    public var turnsGrace = Duration.seconds(10)
    /// Where each value came from, by the setting's name; what is missing is a default.
    public var origins: [String: Origin] = [:]

    var isBindDefault: Bool { self.origins["bind"] == nil }

    public init() {}
}

/// A host by name or address, and a port, as people write them.
public struct HostPort: Hashable, Sendable, CustomStringConvertible {
    /// A name, an IPv4 address, or an IPv6 address without its brackets.
    public var host: String
    public var port: UInt16

    public init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// `example.org:7946`, `192.0.2.1:7946`, `[2001:db8::1]:7946`; without a port where `defaultPort` is given.
    public init(parsing text: String, defaultPort: UInt16? = nil) throws(InvalidValue) {
        var host = text[...]
        var port: Substring?
        if text.hasPrefix("[") {
            guard let end = text.firstIndex(of: "]") else {
                throw InvalidValue("the bracket of '\(text)' is not closed")
            }
            host = text[text.index(after: text.startIndex)..<end]
            let rest = text[text.index(after: end)...]
            guard rest.isEmpty || rest.hasPrefix(":") else { throw InvalidValue("'\(text)' is not [ADDRESS]:PORT") }
            port = rest.isEmpty ? nil : rest.dropFirst()
        } else if let colon = text.lastIndex(of: ":") {
            guard text.firstIndex(of: ":") == colon else {
                let address = text[..<colon]
                let meant =
                    UInt16(text[text.index(after: colon)...]) != nil && !address.hasSuffix(":")
                    ? "[\(address)]:\(text[text.index(after: colon)...])" : "[\(text)]:PORT"
                throw InvalidValue("'\(text)' is ambiguous: write an IPv6 address in brackets, \(meant)")
            }
            host = text[..<colon]
            port = text[text.index(after: colon)...]
        }
        guard !host.isEmpty, host.utf8.count <= 253,
            host.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: "/") })
        else { throw InvalidValue("'\(text)' has no host") }
        guard let port else {
            guard let defaultPort else { throw InvalidValue("'\(text)' has no port: write HOST:PORT") }
            self.init(host: String(host), port: defaultPort)
            return
        }
        guard let number = UInt16(port), port.utf8.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }) else {
            throw InvalidValue("'\(port)' is not a port between 0 and 65535")
        }
        self.init(host: String(host), port: number)
    }

    public var description: String {
        self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)"
    }
}
