internal import ArgumentParser
internal import MeshAPI
internal import MeshRuns

struct RunsSignalCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "signal", abstract: "Send a signal to a run, which keeps it until its code receives it.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The id of the run.", transform: runID) var id: String
    @Argument(help: "The name of the signal.") var name: String
    @Argument(help: "JSON, or else text; - reads it from standard input. Default null.") var input: String?
    @Option(help: ArgumentHelp("A repeated command with the same key sends nothing.", valueName: "KEY"))
    var idempotencyKey: String?

    func run() async throws {
        let json = try await RunClient(addresses: try self.addresses()).signal(
            self.id, self.name, input: self.value(), key: self.idempotencyKey)
        try self.output.show(json) {
            let run = try JSON.decode(JSONValue.self, from: json)["run"]?.text ?? self.id
            printLine(printable("sent \(self.name) to \(run)"))
        }
    }

    private func value() throws -> JSONValue {
        guard let input = self.input else { return .null }
        let text = input == "-" ? try readText("-", limit: AgentLimits.valueBytesMax) : input
        if let value = try? JSON.decode(JSONValue.self, from: text.utf8) { return value }
        guard text.first != "{", text.first != "[" else {
            throw CommandFailure(
                "the input begins like JSON, but is not JSON",
                hint: "correct it, or write text as a JSON string in double quotes", status: .usage)
        }
        return .string(text)
    }
}
