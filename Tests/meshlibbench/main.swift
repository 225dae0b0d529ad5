internal import Glibc

// Measures the Swift library in one process. scripts/bench library runs it beside its peers.
// usage: meshlibbench [ROW [SECONDS]]. It prints one line for each row: the name and the operations per second.

let rows: [Row] = [
    .tell, .ask, .middleware, .chain, .fanOut, .spawn, .agentAsk, .sequence, .traverse, .stream, .run,
    .askLatency(percentile: 50), .askLatency(percentile: 99),
    .agentAskLatency(percentile: 50), .agentAskLatency(percentile: 99),
]

let arguments = CommandLine.arguments.dropFirst()
if arguments.first == "--list" {
    for row in rows { print(row.name) }
} else if arguments.first == "idle-bytes" {
    print("idle-bytes", try await bytesPerIdleActor())
} else {
    let chosen = rows.filter { arguments.isEmpty || $0.name == arguments.first }
    guard !chosen.isEmpty, let seconds = Double(arguments.dropFirst().first ?? "1"), (0...3600).contains(seconds) else {
        print("usage: meshlibbench [\(rows.map(\.name).joined(separator: "|"))|idle-bytes [SECONDS]]")
        exit(2)
    }
    for row in chosen { print(row.name, Int(try await row.rate(for: .seconds(seconds)))) }
}
