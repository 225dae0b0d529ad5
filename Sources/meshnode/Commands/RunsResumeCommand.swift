internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

struct RunsResumeCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Answer the question of a run, so that it continues.",
        discussion: "'meshnode runs list --status input_required' lists the runs that wait for an answer.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The id of the run.", transform: runID) var id: String
    @Argument(help: "The answer: text, yes or no, or JSON, as the question expects.") var text: String?
    @Option(help: ArgumentHelp("The answer as JSON, instead of text.", valueName: "JSON")) var input: String?
    @Flag(help: "Answer true.") var approve = false
    @Flag(help: "Answer false.") var reject = false
    @Option(help: ArgumentHelp("Which question, if several are open.", valueName: "ID")) var question: String?
    @Option(help: ArgumentHelp("Who answers. Default $USER.", valueName: "NAME")) var by: String?
    @Option(help: ArgumentHelp("Why.", valueName: "TEXT")) var comment: String?

    func run() async throws {
        // Not in `validate`, whose error would hide that of a mistyped flag.
        guard [self.text != nil, self.input != nil, self.approve, self.reject].count(where: \.self) == 1 else {
            throw CommandFailure("give one answer: a text, --input, --approve or --reject", status: .usage)
        }
        let runs = RunClient(addresses: try self.addresses())
        var input = JSONValue.bool(self.approve)
        let open = try await runs.current(self.id).questions.filter { $0.id == self.question ?? $0.id }
        let question = open.first
        if let text = self.text {
            input = question?.input(from: text) ?? .string(text)
            // A graph's interrupt has no type, and a node that expects a boolean would take this text for an approval.
            if let question, question.schema == [:], question.step.contains("/interrupt."),
                ["n", "no", "reject"].contains(text.lowercased())
            {
                throw CommandFailure(
                    "the question takes any value, so '\(text)' could mean false or that text",
                    hint: "use --reject for false, or --input '\"\(text)\"' for the text", status: .usage)
            }
        } else if let json = self.input {
            guard let value = try? JSON.decode(JSONValue.self, from: json.utf8) else {
                throw CommandFailure(
                    "--input is not JSON", hint: "give plain text as an argument instead", status: .usage)
            }
            input = value
        }
        // Named, so that the answer goes to the question that is printed.
        let target = open.count == 1 ? question?.id : self.question
        let (run, bytes) = try await runs.resume(self.id, input, to: target, by: self.by, comment: self.comment)
        try self.output.show(bytes) {
            let next = run.question.map { "it still waits for question \($0.id): \($0.prompt)" }
            printLine(printable("answered; " + (next ?? "'meshnode runs watch \(run.id)' follows the run")))
            if let question { warn(raw: printable("[the answer went to question \(question.id): \(question.prompt)]")) }
        }
    }
}
