internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshDaemon
internal import MeshGateway
internal import MeshPlacement
internal import NIOSSL

// The nodes that the options and the environment of a command name.
extension NodeAddress {
    var isOnFullDisk: Bool {
        guard case .socket(let path) = self.place, let slash = path.lastIndex(of: "/") else { return false }
        return FullDiskRestart.lacksRoom(at: String(path[...slash]))
    }

    /// All that were named, with commas between them, each with its token: one for all, or as many, in the same order.
    static func all(
        node: String?, data: String?, tokenFile: String?, environment: [String: String]
    ) throws -> [NodeAddress] {
        guard let list = node ?? environment["MESHNODE_NODE"], list.contains(",") else {
            return [try NodeAddress(node: node, data: data, tokenFile: tokenFile, environment: environment)]
        }
        let nodes = list.split(separator: ",").map { $0.filter { $0 != " " } }.filter { !$0.isEmpty }
        guard !nodes.isEmpty else {
            throw CommandFailure(
                "--node: '\(list)' names no node", hint: "write it as http://HOST:PORT", status: .usage)
        }
        let files = tokenFile?.split(separator: ",").map(String.init) ?? []
        let tokens = environment["MESHNODE_ADMIN_TOKEN"]?.split(separator: ",").map(String.init) ?? []
        for (what, count) in [("--token-file", files.count), ("MESHNODE_ADMIN_TOKEN", tokens.count)]
        where count > 1 && count != nodes.count {
            throw CommandFailure(
                "\(what) names \(count) tokens for \(nodes.count) nodes",
                hint: "give one token for all nodes, or one for each",
                status: .usage)
        }
        return try nodes.enumerated().map { place, node in
            var environment = environment
            environment["MESHNODE_ADMIN_TOKEN"] = tokens.count > 1 ? tokens[place] : tokens.first
            return try NodeAddress(
                node: node, data: data, tokenFile: files.count > 1 ? files[place] : files.first,
                environment: environment)
        }
    }

    /// `--node` (or MESHNODE_NODE) beats the socket in the data directory. A dev mesh is used only if nothing is named.
    init(node: String?, data: String?, tokenFile: String?, environment: [String: String]) throws {
        let directory = data ?? environment["MESHNODE_DATA"] ?? defaultDataDirectory(home: environment["HOME"])
        if let node = node ?? environment["MESHNODE_NODE"], !node.isEmpty {
            let (address, isTLS) = try Self.parse(node)
            let url = (isTLS ? "https://" : "http://") + address.description
            self.init(
                .host(address.host, port: Int(address.port), isTLS: isTLS), description: url,
                token: try Self.token(tokenFile, of: url, directory: directory, environment: environment),
                trustRoots: isTLS ? try Self.certificates(in: environment["MESHNODE_CA_FILE"] ?? "") : nil)
            self.namespace = environment["MESHNODE_NAMESPACE"].flatMap { $0.isEmpty ? nil : $0 }
            guard self.namespace.map({ ActorDefinition.isDottedName($0) }) != false else {
                throw CommandFailure("MESHNODE_NAMESPACE is not the name of a namespace", status: .usage)
            }
            return
        }
        if tokenFile != nil || environment["MESHNODE_API_KEY"]?.isEmpty == false {
            throw CommandFailure(
                "a token or an API key is given, but no node; on the local socket the command would act as an admin",
                hint: "give --node or set MESHNODE_NODE, or else leave out MESHNODE_API_KEY and --token-file",
                status: .usage)
        }
        let isNamed = data != nil || environment["MESHNODE_DATA"] != nil
        let devNode = isNamed ? nil : DevRegistry(environment: environment).fallbackNode
        // `dev --data` keeps each node in a directory of its own.
        let sockets = [devNode?.directory ?? directory, directory + "/" + DevNode.names[0]].map { $0 + "/api.sock" }
        let socket = sockets.first { FileManager.default.fileExists(atPath: $0) } ?? sockets[0]
        guard socket.utf8.count <= HTTPGateway.Address.pathBytesMax else {
            throw CommandFailure("the path \(socket) is too long for a socket", hint: "use --node URL", status: .usage)
        }
        self.init(.socket(socket), description: socket)
    }

    private static func certificates(in file: String) throws -> [NIOSSLCertificate]? {
        guard !file.isEmpty else { return nil }
        guard let roots = try? NIOSSLCertificate.fromPEMBytes(readInput(file, limit: 4 << 20)), !roots.isEmpty else {
            throw CommandFailure("the CA file \(file) cannot be read, or has no PEM certificate", status: .usage)
        }
        return roots
    }

    private static func parse(_ text: String) throws -> (address: HostPort, isTLS: Bool) {
        let trimmed = text.hasSuffix("/") ? String(text.dropLast()) : text
        let scheme = trimmed.hasPrefix("https://") ? "https://" : "http://"
        let rest = trimmed.hasPrefix(scheme) ? String(trimmed.dropFirst(scheme.count)) : trimmed
        guard !rest.contains("/"), !rest.contains("@"), !rest.contains("?"), !rest.contains("#") else {
            throw CommandFailure(
                "'\(text)' is not the URL of a node", hint: "write it as http://HOST:PORT", status: .usage)
        }
        do {
            let address = try HostPort(
                parsing: rest, defaultPort: scheme == "https://" ? 443 : NodeConfiguration.httpPortDefault)
            return (address, scheme == "https://")
        } catch {
            throw CommandFailure("--node: \(error)", hint: "write it as http://HOST:PORT", status: .usage)
        }
    }

    /// Named, then in the environment, then the directory's own where the URL is that of the directory's node: a token must
    /// not go to whoever listens at some other address. None is no mistake yet.
    private static func token(
        _ file: String?, of url: String, directory: String, environment: [String: String]
    ) throws -> String? {
        var text: String?
        if let file {
            text = try readText(file, limit: 16_384)
        } else if let key = environment["MESHNODE_API_KEY"], !key.isEmpty {
            text = key
        } else if let given = environment["MESHNODE_ADMIN_TOKEN"] {
            text = given
        } else if self.isNode(of: directory, at: url),
            let bytes = try? FileIO.read(directory + "/admin.token", limit: 4_096)
        {
            text = String(decoding: bytes, as: UTF8.self)
        }
        let token = text?.split(whereSeparator: \.isWhitespace).joined() ?? ""
        guard token.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) else {
            throw CommandFailure("the token contains characters that are not printable ASCII", status: .usage)
        }
        return token.isEmpty ? nil : token
    }

    /// Whether the node of this directory bound this address, or this port for every address of the machine.
    private static func isNode(of directory: String, at url: String) -> Bool {
        struct Bound: Decodable { var http: String? }
        guard let bytes = try? FileIO.read(directory + "/addresses.json", limit: 64 << 10),
            let http = (try? JSONDecoder().decode(Bound.self, from: Data(bytes)))?.http,
            let bound = try? HostPort(parsing: String(http.split(separator: "/").last ?? "")),
            let asked = try? HostPort(parsing: String(url.split(separator: "/").last ?? ""))
        else { return false }
        let isLocal = ["127.0.0.1", "::1", "localhost"].contains(asked.host)
        let isEvery = ["0.0.0.0", "::"].contains(bound.host)
        return asked == bound || (asked.port == bound.port && isLocal && (isEvery || bound.host == "127.0.0.1"))
    }
}
