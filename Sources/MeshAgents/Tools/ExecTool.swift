internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshRuns
internal import MeshWorkers

/// A tool that runs a program once per call: the arguments on its standard input, the result on its standard output.
struct ExecTool: ExternalTool {
    private static let keyVariable = "MESHNODE_IDEMPOTENCY_KEY"

    let program: ToolProgram

    var exec: ActorDefinition.Exec { self.program.exec }

    init(_ fields: FieldReader) throws {
        let arguments: [String]? = try fields.optional("args")
        let command: [String] =
            try arguments.map { [try fields.required("command")] + $0 } ?? fields.required("command")
        guard command.first?.isEmpty == false, command.count <= ActorDefinition.argumentsMax,
            !command.contains(where: { $0.utf8.contains(0) })
        else {
            throw fields.error(
                "command", "must be a program and its arguments, at most \(ActorDefinition.argumentsMax)")
        }
        let variables: [String: String] = try fields.optional("environment") ?? [:]
        for (name, value) in variables
        where name.first?.isNumber != false || name.contains("=")
            || [Self.keyVariable, Inheritance.variable].contains(name)
            || (name + value).utf8.contains(0)
        {
            throw fields.error("environment", "cannot set the variable '\(name.prefix(64))'")
        }
        let directory: String? = try fields.optional("directory")
        if let directory, !directory.hasPrefix("/") || directory.utf8.contains(0) {
            throw fields.error("directory", "must be an absolute path")
        }
        let environment = variables.map { Label($0, $1) }.sorted()
        self.program = try ToolProgram(.init(command: command, environment: environment, directory: directory), fields)
    }

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        let subject = "the program '\(self.exec.command[0])'"
        return try await ToolLimits.run(subject, within: timeout) {
            var exec = self.program.prepared()
            exec.environment.append(Label(Self.keyVariable, idempotencyKey))
            if let trace = StepActivity.current?.traceparent { exec.environment.append(Label("TRACEPARENT", trace)) }
            try await environment.programs.acquire()
            let outcome = await ProgramRun.run(
                exec, input: JSON.encode(arguments) + [UInt8(ascii: "\n")],
                outputBytesMax: ToolLimits.readBytesMax,
                guardian: environment.guardian)
            await environment.programs.release()
            try Task.checkCancellation()
            switch outcome {
            case .succeeded(var output):
                if output.last == UInt8(ascii: "\n") { output.removeLast() }
                return ToolLimits.text(of: output)
            case .failed(let status, let lastOutput):
                throw self.program.failure(.toolFailed, "\(subject) \(status)", lastOutput: lastOutput)
            case .notStarted(let reason):
                throw AgentError(
                    .toolUnavailable, "\(subject) cannot be started: \(reason)",
                    hint: "check the tool's command and directory on every node that may run the agent")
            }
        }
    }
}
