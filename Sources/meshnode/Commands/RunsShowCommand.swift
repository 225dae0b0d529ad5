internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

struct RunsShowCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Show a run with its steps as a waterfall, and what it waits for.")
    private static let childrenMax = 100

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The id of the run.", transform: runID) var id: String
    @Option(help: ArgumentHelp("Show this step, with all of its input and output.", valueName: "KEY")) var step: String?
    @Option(help: ArgumentHelp("Show this page of a long run's steps: a number, or last.", valueName: "PAGE")) var page:
        String?
    @Flag(help: "Show only the latest run that continues it.") var follow = false

    func validate() throws {
        if self.step != nil, self.page != nil { throw ValidationError("--step shows one step; leave out --page") }
        if self.step?.isEmpty == true {
            throw ValidationError("--step is empty; 'meshnode runs show ID' lists the keys")
        }
    }

    func run() async throws {
        try await self.withNode { node in
            let id = try await self.follow ? RunClient(addresses: self.addresses()).current(self.id).id : self.id
            if let key = self.step {
                let path = NodeAPI.path(ofRun: id) + "/steps/" + percentEncoded(key)
                let (step, bytes) = try await node.decoded(StepDetail.self, path)
                return try self.output.show(bytes) { printLine(StepText.details(step)) }
            }
            guard let latest = try await self.show(id, node).latest, self.output.isText else { return }
            printLine("\nThe latest run that continues it:\n")
            _ = try await self.show(latest, node)
        }
    }

    private func show(_ id: String, _ node: NodeAPI) async throws -> RunView {
        // JSON and YAML have all steps, unless a page is asked for.
        let (run, bytes) = try await node.run(id, page: self.page ?? (self.output.isText ? "1" : nil))
        var children: [String: RunView] = [:]
        // Open children first: the run may wait for one that is stalled.
        let steps = run.steps.filter { $0.ended == nil } + run.steps.filter { $0.ended != nil }
        var wanted = self.output.isText ? steps.compactMap(\.child)[...] : []
        while children.count < Self.childrenMax, let id = wanted.popFirst() {
            // A child may have expired.
            guard let child = try? await node.run(id, page: "1").value else { continue }
            children[id] = child
            wanted += child.steps.compactMap(\.child)
        }
        var details: [StepDetail] = []
        // A caller that may only answer questions gets none.
        if self.output.isText, !run.steps.isEmpty {
            try? await node.readSteps(of: run.id, in: run.page) { bytes in
                details += try node.decode(StepList.self, from: bytes).steps
            }
        }
        var advice: [String] = []
        let stalled = children.values.filter { $0.stalled != nil }.sorted { $0.id < $1.id }.prefix(5)
        for each in [run] + stalled where self.output.isText { advice += await node.retryAdvice(for: each) }
        try self.output.show(bytes) {
            printLine(RunText().details(run, children: children, models: Set(details.compactMap(\.model)).sorted()))
            if let summary = StepText.summary(of: details, run: run.id) { printLine("\n" + summary) }
            if !advice.isEmpty { printLine("\n" + advice.joined(separator: "\n")) }
            if let page = run.page, page.count > 1 {
                printLine("\nThese steps are page \(page.number) of \(page.count); --page shows another.")
            }
        }
        return run
    }
}
