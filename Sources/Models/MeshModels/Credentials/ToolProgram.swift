package import MeshAPI
package import MeshDocuments
internal import MeshMembership
package import MeshPlacement
internal import MeshRuns

/// The program of an `exec` or `mcp_stdio` tool or of a model's `token`, with the daemon's variables that it gets.
package struct ToolProgram: Sendable {
    /// Returns the program's output. `subject` begins the message of an error.
    package typealias Runner = @Sendable (ToolProgram, _ subject: String) async throws -> [UInt8]

    private enum Choice {
        case listed(Inheritance)
        /// The standard ones, without the secrets of other definitions. These are the variables that its own names.
        case standard(own: Set<String>)
    }

    package static let keyVariable = "MESHNODE_IDEMPOTENCY_KEY"

    package let exec: ActorDefinition.Exec
    private let choice: Choice

    package init(_ fields: FieldReader) throws {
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
        self.exec = .init(command: command, environment: environment, directory: directory)
        if let listed = try fields.inheritance() {
            self.choice = .listed(listed)
        } else {
            let own = fields.secretsOfDocument
            self.choice = .standard(own: own.variables.union(own.references))
        }
    }

    /// Equal for programs that start alike.
    package var identity: String {
        let variables = self.exec.environment.flatMap { [$0.key, $0.value] }
        let choice =
            switch self.choice {
            case .listed(let inheritance): [inheritance.text]
            case .standard(let own): [""] + own.filter { Secrets.environment[$0] != nil }.sorted()
            }
        return JSONValue(encoding: [self.exec.command, variables, [self.exec.directory ?? ""], choice]).json
    }

    /// As it is started now.
    package func prepared() throws(AgentError) -> ActorDefinition.Exec {
        var exec = self.exec
        for (index, variable) in self.exec.environment.enumerated() {
            let expansion = VariableExpansion(variable.value)
            try expansion.check("the program's variable \(variable.key)", failingWith: .toolUnavailable)
            exec.environment[index] = Label(variable.key, expansion.text)
        }
        exec.environment.append(Label(Inheritance.variable, self.inheritance.text))
        return exec
    }

    /// The error for a program that has failed. If it complains about a variable that was withheld, the hint says why.
    package func failure(_ code: AgentError.Code, _ status: String, lastOutput: [UInt8], owner: String = "tool")
        -> AgentError
    {
        let output = Secrets.freshRedactor.redact(lastOutput)
        let detail = excerpt(of: output.suffix(400), hiding: nil)
        let inheritance = self.inheritance
        let withheld = detail.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map(String.init).first {
            Secrets.environment[$0] != nil && !inheritance.includes($0) && !Secrets.meshVariables.contains($0)
        }
        return AgentError(
            code, status + (detail.isEmpty ? "" : ": \(detail)"),
            hint: withheld.map { "it does not inherit \($0); if it should, list that in the \(owner)'s 'inherit'" }
                ?? "")
    }

    private var inheritance: Inheritance {
        switch self.choice {
        case .listed(let inheritance): inheritance
        case .standard(let own):
            Inheritance.standard.excluding(Secrets.variables.subtracting(own).filter { Secrets.environment[$0] != nil })
        }
    }
}
