internal import ArgumentParser
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshSupport

struct RunsCasesCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "cases", abstract: "Print stored runs as cases for 'meshnode eval', with their tools' results.",
        discussion: "Prints JSON Lines, so that '>> cases.jsonl' adds them to a file. '-o yaml' prints a list in YAML.")

    /// The most cases in one request, whose answer has a limit on its size.
    private static let pageSize = 10

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: ArgumentHelp("The ids of the runs; or else give a filter.", valueName: "ID"), transform: runID)
    var ids: [String] = []
    @OptionGroup(title: "Filter") var filter: RunFilterOptions
    @Option(help: ArgumentHelp("With a filter: at most so many of the newest runs.", valueName: "N")) var limit = 100

    func validate() throws {
        let parameters = self.filter.parameters
        guard self.ids.isEmpty != parameters.isEmpty else {
            throw ValidationError("give the ids of runs, or else a filter such as --agent or --label")
        }
        if let empty = parameters.first(where: { $0.value.allSatisfy(\.isWhitespace) }) {
            throw ValidationError("--\(empty.name == "q" ? "search" : empty.name) is empty; give it a value")
        }
        guard 1...10_000 ~= self.limit else { throw ValidationError("--limit is a whole number from 1 to 10000") }
    }

    func run() async throws {
        let saved = try await self.withNode { try await self.cases(at: $0) }
        for skipped in saved.skipped { warn(printable("run \(skipped.run) is left out: \(skipped.reason)")) }
        guard !saved.cases.isEmpty else {
            throw CommandFailure("no run can become a case", hint: "'meshnode runs list' takes the same filter")
        }
        if self.output.format == .text {
            for json in saved.cases { printLine(Self.line(json)) }
        } else {
            try self.output.show(saved.cases) {}
        }
        if saved.next != nil { warn("more runs may match; raise --limit") }
        if !self.ids.isEmpty, !saved.skipped.isEmpty { throw ExitCode(ExitStatus.failed.rawValue) }
    }

    private func cases(at node: NodeAPI) async throws -> SavedCases {
        var all = SavedCases()
        func add(_ path: String) async throws {
            let page = try await node.decoded(SavedCases.self, path, timeout: .seconds(60)).value
            all.cases += page.cases
            all.skipped += page.skipped
            all.next = page.next
        }
        for id in self.ids { try await add("/v1/cases?run=\(percentEncoded(id))") }
        guard self.ids.isEmpty else { return all }
        // Made once, so that a duration means the same time on every page.
        let path = self.filter.path("/v1/cases", [])
        repeat {
            let after = all.next.map { "&after=\(percentEncoded($0))" } ?? ""
            try await add("\(path)&limit=\(min(Self.pageSize, self.limit - all.cases.count))\(after)")
        } while all.next != nil && all.cases.count < self.limit
        return all
    }

    /// JSON leaves some characters as they are that a terminal obeys, or that an editor takes for a line break.
    private static func line(_ json: JSONValue) -> String {
        json.json.unicodeScalars.map { scalar in
            guard printable(String(scalar)) != String(scalar) else { return String(scalar) }
            return scalar.utf16.map { "\\u" + String(0x10000 + Int($0), radix: 16).dropFirst() }.joined()
        }.joined()
    }
}
