internal import FoundationEssentials
internal import MeshCore

/// `addresses.json`: what was bound, for programs that let the system choose ports.
package struct Addresses: Codable, Sendable {
    /// Where this node listens, UDP and TCP.
    package var bind: String
    /// Where others reach it.
    var advertise: String
    package var http: String?
    var socket: String
    package var pid: Int32

    init(bound: Endpoint, advertised: Endpoint, http: String?, socket: String) {
        self.bind = bound.description
        self.advertise = advertised.description
        self.http = http
        self.socket = socket
        self.pid = ProcessInfo.processInfo.processIdentifier
    }

    var json: [UInt8] {
        get throws {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .prettyPrinted, .withoutEscapingSlashes]
            return Array(try encoder.encode(self)) + Array("\n".utf8)
        }
    }
}
