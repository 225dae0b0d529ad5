internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshSupport

/// The options of `run --each`, which read and check the rows, and start the batch.
struct BatchOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Run the agent for each row of a CSV, JSON Lines or YAML file, or each file of a directory.",
            valueName: "PATH"), completion: .file())
    var each: String?
    @Option(help: ArgumentHelp("How many rows run at once. Default \(BatchRun.concurrencyDefault).", valueName: "N"))
    var concurrency: Int?
    @OptionGroup var results: BatchResults

    func validate() throws {
        guard self.each != nil || self.concurrency == nil && self.results.path == nil else {
            throw ValidationError("--output and --concurrency need --each; -o chooses a format")
        }
    }

    /// - Parameter call: the body of a single run, whose options all rows get.
    func start(
        _ path: String, of agent: String, call: JSONValue, key: String?, encoding: TextEncoding?, _ runs: RunClient
    ) async throws
        -> RunView
    {
        try self.results.check(besides: [path])
        var options = call.object?.filter { $0.value != .null } ?? [:]
        options["concurrency"] = self.concurrency.map(JSONValue.integer)
        var body = JSON.encode(JSONValue.object(options))
        try await self.read(path, as: encoding, for: runs.contract(of: agent)) {
            body += [0x0A] + JSON.encode($0)
            guard body.count <= BatchRows.bytesMax else { throw BatchRows.tooLarge }
        }
        let headers = [("Content-Type", "application/jsonl"), ("Idempotency-Key", key ?? runs.newKey(for: agent))]
        return try await runs.ask {
            try await $0.decoded(
                RunView.self, "/v1/agents/\(percentEncoded(agent))/batch", method: "POST", headers: headers, body: body,
                timeout: .seconds(1_800)
            ).value
        }
    }

    private func read(
        _ path: String, as encoding: TextEncoding?, for contract: AgentContract,
        add: ([String: JSONValue]) throws -> Void
    )
        throws
    {
        let schema = try? JSONSchema(contract.inputSchema)
        var mistakes = [String]()
        var count = 0
        var isDirectory = false
        var fields = ""
        func take(_ row: [String: JSONValue], at place: String) throws {
            let violations = schema?.violations(in: row["input"] ?? .null) ?? []
            mistakes += violations.map { "\(place): \($0)" }
            if !violations.isEmpty, fields.isEmpty, let keys = row["input"]?.object?.keys {
                fields = printable("\(place) has the fields \(keys.prefix(20).joined(separator: ", ")); ")
            }
            count += 1
            try add(row)
        }
        if FileManager.default.fileExists(atPath: path, isDirectory: &isDirectory), isDirectory {
            let files = try DocumentLoader.files(at: [path])
            for file in files {
                file.exclusion.map { warn(printable("\(file.path) is left out: \($0.prefix { $0 != ";" })")) }
            }
            for file in files.filter({ $0.exclusion == nil }).map(\.path) {
                let bytes = try readInput(file, limit: RunFile.bytesMax, fix: "a run takes at most \(RunFile.limits)")
                let text: JSONValue?
                do throws(MeshError) {
                    text = try InputFile.input(
                        ofFile: bytes, name: file, schema: contract.inputSchema,
                        encoding: EncodingOption.isMeant(oneOfSeveral: bytes) ? encoding : nil)
                } catch {
                    mistakes.append("\(file): \(error.message); " + TextEncoding.hint(error.hint, orUse: "--encoding"))
                    continue
                }
                var row: [String: JSONValue] = ["input": text ?? .string(file), "file": .string(file)]
                if text == nil { row["files"] = .array(try AgentOptions.files(at: [file])) }
                try take(row, at: file)
            }
        } else {
            do {
                let file = try InputFile(
                    readInput(path, limit: BatchRows.bytesMax, fix: "split it"), name: path,
                    schema: contract.inputSchema, encoding: encoding)
                for note in file.notes { warn(printable(note)) }
                mistakes = file.mistakes.map(\.description)
                for (line, input) in file.rows {
                    try take(["input": input], at: line.map { "line \($0)" } ?? "item \(count + 1)")
                }
            } catch let mistake as InputFile.Mistake { mistakes = [mistake.text(withOption: "--encoding")] }
        }
        guard mistakes.isEmpty else {
            let title = "\(path) has \(counted(mistakes.count, "mistake")), so nothing was started"
            throw CommandFailure(
                ([title] + mistakes.prefix(20)).joined(separator: "\n  "),
                hint: fields + "'meshnode agents \(contract.name)' shows the input schema", status: .usage)
        }
        guard count > 0 else {
            throw CommandFailure(
                "\(path) has no inputs", hint: isDirectory ? "" : "the first row of a CSV file is its header",
                status: .usage)
        }
    }
}
