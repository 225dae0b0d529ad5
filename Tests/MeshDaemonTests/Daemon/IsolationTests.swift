import MeshCore
import MeshRuntime
import MeshTransport
import Testing

@testable import MeshDaemon

@Suite("What a node says when it reaches nobody")
struct IsolationTests {
    private let seeds = [
        HostAndPort(host: "10.0.0.2", port: 7946): "10.0.0.2:7946: is busy",
        HostAndPort(host: "n3", port: 7946): "cannot resolve 'n3'",
    ]

    @Test("a node that knows no server lists the error of each seed")
    func seedsOnly() {
        #expect(
            Isolation(servers: [], seedFailures: self.seeds).warning?.text
                == "this node has not joined, since no seed has answered (10.0.0.2:7946: is busy; cannot resolve 'n3')")
        #expect(Isolation(servers: [], seedFailures: [:]).warning == nil)
    }

    @Test("a seed at a server's address is listed once")
    func servers() {
        let server = Isolation.Server(name: "n2", endpoint: Endpoint(ipv4: 0x0A00_0002, port: 7946), failure: "is busy")
        #expect(
            Isolation(servers: [server], seedFailures: self.seeds).warning?.text
                == "this node reaches none of the other servers (n2 at 10.0.0.2:7946: is busy; cannot resolve 'n3')")
    }
}
