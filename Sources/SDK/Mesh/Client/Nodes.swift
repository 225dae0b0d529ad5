internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import NIOSSL

/// The nodes that a client or a worker talks to. When one fails, it tries the next.
///
/// A mistake in an address is thrown by the first use.
public struct Nodes: Sendable {
    private let addresses: [String]
    private let tokens: [String]
    private let certificateFile: String?

    /// Names nodes as `unix:PATH`, `http://HOST:PORT` or `https://HOST:PORT`.
    ///
    /// - Parameters:
    ///   - addresses: the nodes, in the order in which they are tried.
    ///   - token: an API key or the admin token. Several are separated by commas, one for each node.
    ///   - certificateFile: the PEM certificates to trust for `https`, instead of the system's.
    public init(_ addresses: [String], token: String? = nil, certificateFile: String? = nil) {
        self.addresses = addresses
        self.certificateFile = certificateFile
        self.tokens = Self.list(token ?? "")
    }

    /// The node on this machine that has this data directory.
    public static func data(_ directory: String) -> Nodes { Nodes(["unix:\(directory)/api.sock"]) }

    /// The nodes in `MESHNODE_NODE`, or else the node of `MESHNODE_DATA`.
    ///
    /// The token is `MESHNODE_API_KEY` or `MESHNODE_ADMIN_TOKEN`, and the certificate file is `MESHNODE_CA_FILE`.
    public static var environment: Nodes {
        let variables = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }
        guard let nodes = variables["MESHNODE_NODE"] else {
            return variables["MESHNODE_DATA"].map(self.data) ?? Nodes([])
        }
        return Nodes(
            self.list(nodes), token: variables["MESHNODE_API_KEY"] ?? variables["MESHNODE_ADMIN_TOKEN"],
            certificateFile: variables["MESHNODE_CA_FILE"])
    }

    private static func list(_ text: String) -> [String] {
        text.split(separator: ",").map { String($0.drop(while: \.isWhitespace)) }
            .map { String($0.reversed().drop(while: \.isWhitespace).reversed()) }.filter { !$0.isEmpty }
    }

    func resolve() throws(AgentError) -> [NodeAddress] {
        guard !self.addresses.isEmpty else {
            throw AgentError(
                .invalidArgument, "no node is named", hint: "set MESHNODE_NODE or MESHNODE_DATA, or pass `nodes`")
        }
        guard self.tokens.count <= 1 || self.tokens.count == self.addresses.count else {
            throw AgentError(
                .invalidArgument, "there are \(self.tokens.count) tokens for \(self.addresses.count) nodes",
                hint: "give one for all, or one for each")
        }
        guard self.tokens.joined().utf8.allSatisfy({ 0x21..<0x7F ~= $0 }) else {
            throw AgentError(.invalidArgument, "the token contains characters that are not printable ASCII")
        }
        let roots = self.addresses.contains { $0.hasPrefix("https://") } ? try self.trustRoots() : nil
        var resolved: [NodeAddress] = []
        for (index, text) in self.addresses.enumerated() {
            let token = self.tokens.isEmpty ? nil : self.tokens[index % self.tokens.count]
            resolved.append(NodeAddress(try Self.place(text), description: text, token: token, trustRoots: roots))
        }
        return resolved
    }

    private func trustRoots() throws(AgentError) -> [NIOSSLCertificate]? {
        guard let file = self.certificateFile else { return nil }
        do { return try NIOSSLCertificate.fromPEMFile(file) } catch {
            throw AgentError(.invalidArgument, "cannot read the certificates in \(file): \(error)")
        }
    }

    private static func place(_ text: String) throws(AgentError) -> NodeAddress.Place {
        if text.hasPrefix("unix:") { return .socket(String(text.dropFirst(5))) }
        guard let url = URLComponents(string: text), ["http", "https"].contains(url.scheme), let host = url.host,
            !host.isEmpty, ["", "/"].contains(url.path), url.user == nil, url.query == nil, url.fragment == nil,
            1...65_535 ~= url.port ?? 1
        else {
            throw AgentError(
                .invalidArgument, "'\(text.prefix(200))' is not the address of a node",
                hint: "write it as http://HOST:PORT, https://HOST:PORT or unix:PATH")
        }
        return .host(host.filter { !"[]".contains($0) }, port: url.port ?? 7_950, isTLS: url.scheme == "https")
    }
}
