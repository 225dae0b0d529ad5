import Foundation
import Mesh

/// The Swift client of Tests/processes/workers/test_client_connections.py. It follows a plan, and prints the outcomes.
struct PlannedCalls: Decodable {
    struct Call: Decodable {
        var verb: String
        var path: String
        var entry: String
        var timeout: Double
    }

    /// Its code is in Python.
    private struct Tally: VirtualActor {
        static let path = "/tallies/{name}"
        let initialState = 0

        func receive(_ message: [String: String], context: inout Context) -> JSONValue { .null }
    }

    var urls: [String]
    var token: String
    var callers: [[Call]]

    func follow() async throws -> [String: JSONValue] {
        let client = try NodeClient(nodes: Nodes(self.urls, token: self.token))
        return await withTaskGroup { group in
            for calls in self.callers {
                group.addTask {
                    var outcomes: [String: JSONValue] = [:]
                    for call in calls {
                        do { outcomes[call.entry] = try await Self.send(call, with: client) } catch {
                            outcomes[call.entry] = .string("failed: \(error)")
                        }
                    }
                    return outcomes
                }
            }
            return await group.reduce(into: [:]) { $0.merge($1) { first, _ in first } }
        }
    }

    private static func send(_ call: Call, with client: NodeClient) async throws -> JSONValue {
        let tally = try client.actor(Tally.self, String(call.path.dropFirst("/tallies/".count)))
        if call.verb == "ask" { return try await tally.ask(["entry": call.entry], timeout: .seconds(call.timeout)) }
        try await tally.tell(["entry": call.entry])
        return "sent"
    }
}
