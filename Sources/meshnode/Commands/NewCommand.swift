internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshModels
internal import MeshRuns

struct NewCommand: ParsableCommand {
    enum Kind: String, CaseIterable, ExpressibleByArgument { case project, agent, flow, tool }

    static let configuration = CommandConfiguration(
        commandName: "new", abstract: "Write a working project, agent, flow or tool to start from.",
        discussion: """
            A project is an agent in Python or TypeScript, its test and a .env, in the directory NAME. Without a name it \
            is written to the current directory. With --template it is a larger project, whose README.md says how to run it.
            """)

    @Argument(help: "What to start.") var kind: Kind
    @Argument(help: ArgumentHelp("Its name, and that of the file or directory.", valueName: "name"))
    var given: String?
    @Flag(help: "Write the project in TypeScript.") var typescript = false
    @Option(help: "Write the project from a template.") var template: BundledTemplate?

    /// Whether a project goes into the current directory.
    private var isHere: Bool { self.kind == .project && (self.given ?? ".") == "." }
    private var name: String { self.isHere ? "assistant" : self.given ?? "" }

    func validate() throws {
        guard self.given != nil || self.isHere else { throw ValidationError("Missing expected argument '<name>'") }
        guard self.kind == .project || !self.typescript else {
            throw ValidationError("--typescript is only for a project: meshnode new project --typescript")
        }
        guard let template = self.template else { return }
        guard self.kind == .project else {
            throw ValidationError("--template is only for a project: meshnode new project --template \(template)")
        }
        guard !self.typescript else { throw ValidationError("give either --template or --typescript") }
    }

    func run() throws {
        guard AgentSpec.isName(self.name) else {
            throw CommandFailure(
                "'\(printable(String(self.name.prefix(64))))' is not a valid name",
                hint: "use up to 63 letters, digits, '_', '.' and '-', beginning with a letter or digit", status: .usage
            )
        }
        switch self.kind {
        case .project: try self.writeProject()
        case .agent: try self.write([("\(self.name).yaml", self.agent)], next: "meshnode apply -f \(self.name).yaml")
        case .flow: try self.write([("\(self.name).yaml", self.flow)], next: "meshnode apply -f \(self.name).yaml")
        case .tool: try self.write([("\(self.name)_tool.py", self.tool)], next: "python3 \(self.name)_tool.py")
        }
    }

    /// Settings that are already there stay as they are.
    private func writeProject() throws {
        let prefix = self.isHere ? "" : self.name + "/"
        let files = self.projectFiles
        let own = [
            ProjectTemplate.environmentFile, ProjectTemplate.ignoreFile, TypeScriptTemplate.packageFile,
            TypeScriptTemplate.compilerFile,
        ]
        let kept = files.map(\.name).filter { own.contains($0) && FileManager.default.fileExists(atPath: prefix + $0) }
        try self.write(
            files.filter { !kept.contains($0.name) }.map { (prefix + $0.name, $0.text) },
            next: self.nextSteps(prefix: prefix))
        if !kept.isEmpty { printLine("kept \(kept.joined(separator: " and ")); check that git ignores .env") }
        if kept.contains(TypeScriptTemplate.packageFile) { printLine(#"package.json needs "type": "module""#) }
        if let template = self.template, kept.contains(ProjectTemplate.environmentFile) {
            for line in template.variables { printLine("add to .env: \(line)") }
        }
    }

    private var projectFiles: [(name: String, text: String)] {
        if self.typescript { return TypeScriptTemplate(name: self.name).files }
        let files = self.template?.files ?? ProjectTemplate(name: self.name).files
        return files + [(name: ProjectTemplate.ignoreFile, text: ".env\n.venv/\n__pycache__/")]
    }

    private func nextSteps(prefix: String) -> String {
        guard self.template == nil else { return "follow \(prefix)README.md" }
        let install = self.typescript ? "\(TypeScriptTemplate.install)\n  " : ""
        return """
            put your OPENAI_API_KEY into \(prefix).env, and run
              \(self.isHere ? "" : "cd \(self.name) && ")\(install)meshnode dev
              meshnode run \(self.name) "Where is order 7?"    # in a second terminal
              \(self.typescript ? "node --test" : "pytest")
            """
    }

    /// Writes nothing if one of the files exists.
    private func write(_ files: [(path: String, text: String)], next: String) throws {
        if let taken = files.first(where: { FileManager.default.fileExists(atPath: $0.path) }) {
            throw CommandFailure("\(taken.path) exists", hint: "choose another name, or remove the file")
        }
        for (path, text) in files {
            let directory = path.split(separator: "/").dropLast().joined(separator: "/")
            do {
                if !directory.isEmpty {
                    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
                }
                try Data((text + "\n").utf8).write(to: URL(filePath: path), options: .withoutOverwriting)
            } catch {
                throw CommandFailure("cannot write \(path)", hint: "check that this directory is writable")
            }
            if path.hasSuffix(ProjectTemplate.environmentFile) { _ = unsafe chmod(path, 0o600) }
        }
        printLine("wrote \(files.map(\.path).joined(separator: ", ")); next: \(next)")
    }

    private var agent: String {
        """
        apiVersion: meshnode/v1
        kind: Agent
        metadata: {name: "\(self.name)"}
        spec:
          identity: {description: Answers questions.}
          model:
            # For a hosted model: {provider: openai, model: \(SuggestedModels.openAI), api_key_env: OPENAI_API_KEY}
            primary: {provider: ollama, model: "\(SuggestedModels.ollama)"}
          prompts: {system: You are a helpful assistant. Answer briefly.}
          orchestration: {pattern: react, max_iterations: 10}
        """
    }

    private var flow: String {
        """
        apiVersion: meshnode/v1
        kind: Flow
        metadata: {name: "\(self.name)"}
        spec:
          description: Counts the words of a text.
          input_schema: {type: string}
          # Each step gets the output of the one before. To call an agent, add its name as a step.
          flow:
            - all:
                text: {map: input | trim}
                words: {map: input.split() | length}
            - map: "{{ text }} ({{ words }} words)"
        """
    }

    private var tool: String {
        let tool = String(self.name.map { $0 == "." ? "_" : $0 })
        return BundledTemplate.plainFile("tool.py", agent: self.name).replacing("<tool>", with: tool)
    }
}
