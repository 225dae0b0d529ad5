import Foundation
import Mesh

/// Executes the programs of cases.yaml with the Swift SDK.
struct Interpreter: Sendable {
    private struct Broken: Error {}

    let run: RunContext
    let input: JSONValue

    private var file: String { String(self.run.agent.prefix { $0 != "." }) }

    func execute(_ program: JSONValue?) async throws -> JSONValue {
        var values: [JSONValue] = []
        for operation in program?.array ?? [] { values.append(try await self.perform(operation)) }
        return .array(values)
    }

    func perform(_ operation: JSONValue) async throws -> JSONValue {
        let (run, input, timeout) = (self.run, self.input, operation["timeout_ms"]?.duration)
        let branch: @Sendable (JSONValue, RunContext) async throws -> JSONValue = {
            try await Interpreter(run: $1, input: input).execute($0)
        }
        if let name = operation["step"]?.string {
            if operation["integer"] == nil { return try await self.step(name, operation) { $0 } }
            return .integer(try await self.step(name, operation) { $0.integer ?? 0 })
        } else if let agent = operation["call"]?.string {
            return try await run.call(agent, operation["with"] ?? .null, timeout: timeout)
        } else if let agent = operation["traverse"]?.string, let concurrency = operation["concurrency"]?.integer {
            let child = AgentReference<JSONValue, JSONValue>(agent)
            return .array(
                try await run.traverse(operation["with"]?.array ?? [], through: child, concurrency: concurrency))
        } else if let agent = operation["stream"]?.string {
            return try await run.stream(AgentReference<Int, [JSONValue]>(agent), 0) { chunks in
                .array(try await chunks.reduce(into: []) { $0.append($1) })
            }
        } else if let programs = operation["all"]?.array {
            return .array(try await run.all(programs, branch))
        } else if let programs = operation["race"]?.array {
            return try await run.race(programs, branch)
        } else if let duration = operation["sleep"]?.duration {
            try await run.sleep(for: duration)
            return .null
        } else if let prompt = operation["ask"]?.string {
            return .integer(try await run.askPerson(prompt, timeout: timeout))
        } else if let name = operation["receive"]?.string {
            if operation["integer"] == nil { return try await run.receive(name, timeout: timeout) }
            return .integer(try await run.receive(name, timeout: timeout))
        } else if let name = operation["patched"]?.string {
            return try await run.patched(name) ? self.execute(operation["then"]) : false
        } else if let inner = operation["try"] {
            do { return try await self.perform(inner) } catch let error as AgentError { return .string(error.code) }
        } else if let code = operation["fail"]?.string {
            throw AgentError(code, "on purpose")
        } else if let value = operation["return"] {
            return value == "input" ? input : value
        } else if let effect = operation["uuid"]?.string {
            try self.log(effect, key: await run.uuid())
            return .null
        } else if let limit = operation["continue_below"]?.integer, let number = input.integer {
            if number < limit { try run.continueAsNew(with: number + 1) }
            return input
        }
        throw AgentError("unknown_operation", operation.json)
    }

    private func step<Value: Codable & Sendable>(
        _ name: String, _ operation: JSONValue, typed: @escaping @Sendable (JSONValue) -> Value
    ) async throws -> Value {
        let effect = name == "input" ? self.input.text : name
        let retry = operation["tries"]?.integer.map {
            RetryPolicy(attempts: $0, delay: operation["pause_ms"]?.duration ?? .milliseconds(1))
        }
        let body: @Sendable (RunStep) async throws -> Value = {
            typed(try await self.act($0, effect, script: operation["does"], operation))
        }
        let undo: @Sendable (Value, RunStep) async throws -> Void = { value, step in
            _ = try await self.act(step, "undo \((value as? JSONValue)?.text ?? "")", script: operation["undo"], [:])
        }
        return try await self.run.step(
            name, once: operation["once"] != nil, timeout: operation["timeout_ms"]?.duration, retry: retry, body,
            undo: operation["undo"] == nil ? nil : undo)
    }

    private func act(_ step: RunStep, _ effect: String, script: JSONValue?, _ operation: JSONValue) async throws
        -> JSONValue
    {
        let (script, count) = (script?.array ?? ["return"], try self.log(effect, key: step.idempotencyKey))
        for chunk in operation["chunks"]?.array ?? [] { step.chunk(chunk.text) }
        if let tokens = operation["tokens"]?.integer { step.count(Usage(tokensIn: tokens)) }
        switch script[min(count, script.count - 1)].text {
        case "throw": throw Broken()
        case "refuse": throw AgentError("refused", "not today")
        case "busy": throw AgentError("retry_after", "busy", retryAfter: .milliseconds(1))
        case "wait":
            while !FileManager.default.fileExists(atPath: self.file + ".open") {
                do { try await Task.sleep(for: .milliseconds(20)) } catch {
                    try self.log("stopped \(effect)", key: "")
                    throw error
                }
            }
        default: break
        }
        return operation["value"] ?? .string(effect)
    }

    /// Returns how often the effect has happened before.
    @discardableResult private func log(_ effect: String, key: String) throws -> Int {
        let lines = try String(contentsOfFile: self.file, encoding: .utf8).split(separator: "\n")
        // Unlike a seek to the end, O_APPEND loses no line of a concurrent step.
        let handle = unsafe FileHandle(fileDescriptor: open(self.file, O_WRONLY | O_APPEND), closeOnDealloc: true)
        let worker = ProcessInfo.processInfo.environment["WORKER"] ?? ""
        try handle.write(contentsOf: Data("\(effect)\t\(key)\t\(worker)\n".utf8))
        return lines.count { $0.hasPrefix(effect + "\t") }
    }
}

extension JSONValue {
    fileprivate var duration: Duration? { self.integer.map { .milliseconds($0) } }
}
