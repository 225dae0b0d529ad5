internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshModels
internal import MeshRuns

/// The program of an `exec` or `mcp_stdio` tool, with the daemon's variables that it gets.
struct ToolProgram: Sendable {
    private enum Choice {
        case listed(Inheritance)
        /// All but the secrets of other definitions. These are the variables that the tool's own definition names.
        case standard(own: Set<String>)
    }

    let exec: ActorDefinition.Exec
    private let choice: Choice

    init(_ exec: ActorDefinition.Exec, _ fields: FieldReader) throws {
        self.exec = exec
        if let listed = try fields.inheritance() {
            self.choice = .listed(listed)
        } else {
            let own = fields.secretsOfDocument
            self.choice = .standard(own: own.variables.union(own.references))
        }
    }

    /// Equal for programs that start alike.
    var identity: String {
        let variables = self.exec.environment.flatMap { [$0.key, $0.value] }
        let choice =
            switch self.choice {
            case .listed(let inheritance): [inheritance.text]
            case .standard(let own): [""] + own.filter { Secrets.environment[$0] != nil }.sorted()
            }
        return JSONValue(encoding: [self.exec.command, variables, [self.exec.directory ?? ""], choice]).json
    }

    /// As it is started now.
    func prepared() -> ActorDefinition.Exec {
        var exec = self.exec
        exec.environment = exec.environment.map { Label($0.key, $0.value.expandingVariables().text) }
        exec.environment.append(Label(Inheritance.variable, self.inheritance.text))
        return exec
    }

    /// The error for a program that has failed. If it complains about a variable that was withheld, the hint says why.
    func failure(_ code: AgentError.Code, _ status: String, lastOutput: [UInt8]) -> AgentError {
        let output = Secrets.freshRedactor.redact(lastOutput)
        let (detail, inheritance) = (excerpt(of: output.suffix(400), hiding: nil), self.inheritance)
        let withheld = detail.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map(String.init).first {
            Secrets.environment[$0] != nil && !inheritance.includes($0) && !Secrets.meshVariables.contains($0)
        }
        return AgentError(
            code, status + (detail.isEmpty ? "" : ": \(detail)"),
            hint: withheld.map { "it does not inherit \($0); if it should, list that in the tool's 'inherit'" } ?? "")
    }

    private var inheritance: Inheritance {
        switch self.choice {
        case .listed(let inheritance): inheritance
        case .standard(let own):
            Inheritance(allBut: Secrets.variables.subtracting(own).filter { Secrets.environment[$0] != nil })
        }
    }
}
