/// Somebody took the port of the mesh for that of the HTTP API, or the other way around.
enum HTTPMistake {
    /// The first two characters of an HTTP response and of each HTTP method.
    private static let beginnings = ["HT", "GE", "HE", "PO", "PU", "PA", "DE", "OP", "CO", "TR"]

    /// Whether the first two bytes, which a stream has for a length, are those of HTTP. No handshake has so long a packet.
    static func begins(with length: UInt16) -> Bool {
        self.beginnings.contains { $0.utf8.reduce(0) { $0 << 8 | UInt16($1) } == length }
    }

    /// For people with a browser, and for clients of the API, whose errors look like this.
    static var answer: String {
        let body =
            #"{"error":{"code":"invalid_argument","message":"this is the port of the mesh, where nodes speak to each other","#
            + #""hint":"'meshnode status' on this node shows its HTTP address","accepted":"no"}}"# + "\n"
        return "HTTP/1.1 421 Misdirected Request\r\nContent-Type: application/json\r\nConnection: close\r\n"
            + "Content-Length: \(body.utf8.count)\r\n\r\n\(body)"
    }
}
