import Foundation
import Mesh

// The agents of Tests/processes/workers/test_swift_actors.py that start runs with a client, or break the rules of a replay.

/// Takes one item, and then fails until the stock `ITEM-spare` has 11.
let deliver = FunctionAgent("deliver") { (item: String, run) in
    let left = try await run.actor(Stock.self, item).ask(Take(count: 1))
    try await run.actor(Stock.self, item + "-spare").ask(Take(count: 11))
    return left
}

/// Its first try meets the failure of its run, and removes the cause.
let nag = FunctionAgent("nag") { (item: String, run) in
    try await run.step("ask", retry: RetryPolicy(attempts: 2)) { _ in
        let client = try NodeClient()
        do { return try await client.ask(deliver, item) } catch {
            try await client.actor(Stock.self, item + "-spare").ask(Take(count: -1))
            throw error
        }
    }
}

/// Reads a run's output outside its steps, and then waits for a person.
let relay = FunctionAgent("relay") { (item: String, run) in
    let left = try await NodeClient().ask(deliver, item)
    _ = try await run.askPerson("Go on?", for: Bool.self)
    return left
}

/// Creates a file, and ignores its cancellation until that file is gone.
let linger = FunctionAgent("linger") { (file: String, run) in
    try await run.step("block") { _ in
        guard !file.isEmpty else { return false }
        try Data().write(to: URL(fileURLWithPath: file))
        while FileManager.default.fileExists(atPath: file) {
            await Task { try? await Task.sleep(for: .milliseconds(20)) }.value
        }
        return true
    }
}

/// Its first branch takes its step only while a file is missing, so a replay may lack the first outcome.
let fickle = FunctionAgent("fickle") { (file: String, run) in
    try await run.all([0, 1]) { index, branch in
        guard index == 1 else {
            while FileManager.default.fileExists(atPath: file) { try await Task.sleep(for: .milliseconds(20)) }
            return try await branch.step("early") { _ in true }
        }
        return try await branch.askPerson("Go on?", for: Bool.self)
    }
}
