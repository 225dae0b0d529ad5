internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents

struct NewCommand: ParsableCommand {
    enum Kind: String, CaseIterable, ExpressibleByArgument { case agent, flow, tool }

    static let configuration = CommandConfiguration(
        commandName: "new", abstract: "Write a working file to start an agent, a flow or a tool from.")

    @Argument(help: "What to start.") var kind: Kind
    @Argument(help: "Its name, and that of the file.") var name: String

    func run() throws {
        guard AgentSpec.isName(self.name) else {
            throw CommandFailure(
                "'\(printable(String(self.name.prefix(64))))' is not a valid name",
                hint: "use up to 63 letters, digits, '_', '.' and '-', beginning with a letter or digit", status: .usage
            )
        }
        let (path, text, next) =
            switch self.kind {
            case .agent: ("\(self.name).yaml", self.agent, "meshnode apply -f \(self.name).yaml")
            case .flow: ("\(self.name).yaml", self.flow, "meshnode apply -f \(self.name).yaml")
            case .tool: ("\(self.name)_tool.py", self.tool, "python3 \(self.name)_tool.py")
            }
        guard !FileManager.default.fileExists(atPath: path) else {
            throw CommandFailure("\(path) exists", hint: "choose another name, or remove the file")
        }
        do { try Data((text + "\n").utf8).write(to: URL(filePath: path), options: .withoutOverwriting) } catch {
            throw CommandFailure("cannot write \(path)", hint: "check that this directory is writable")
        }
        printLine("wrote \(path); next: \(next)")
    }

    private var agent: String {
        """
        apiVersion: meshnode/v1
        kind: Agent
        metadata: {name: "\(self.name)"}
        spec:
          identity: {description: Answers questions.}
          model:
            # For a hosted model: {provider: openai, model: gpt-6-luna, api_key_env: OPENAI_API_KEY}
            primary: {provider: ollama, model: llama3.2}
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
        return """
            \"""A tool for agents. While this program runs, an agent can list it under spec.tools:

            - {name: "\(tool)", type: agent, agent: "\(self.name)", description: Counts the words of a text.}
            \"""

            from meshnode import AgentMesh

            mesh = AgentMesh(keep_types=True)


            @mesh.agent("\(self.name)")
            async def count_words(query: str) -> int:
                \"""Counts the words of a text.\"""
                return len(query.split())


            if __name__ == "__main__":
                mesh.run()
            """
    }
}
