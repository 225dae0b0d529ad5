public import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshSupport

/// The outcome of one small call to a model.
public struct ModelCheck: Codable, Sendable {
    public var provider: String
    public var model: String
    /// Nil for a model that the mesh serves.
    public var endpoint: String?
    public var calledTool = false
    public var milliseconds = 0
    /// Why the agent cannot work with this model.
    public var error: AgentError?
    /// What an embedding model has searched, such as a RAG pipeline.
    public var searched: String?
    public var warning: String?

    private enum CodingKeys: String, CodingKey {
        case provider, model, endpoint, milliseconds, error, searched, warning
        case calledTool = "called_tool"
    }
}

extension ModelCheck {
    /// `search` returns a warning, if it has one.
    package static func of(
        _ embeddings: EmbeddingSpec?, searching subject: String,
        _ search: @escaping @Sendable () async throws -> String?
    ) async -> ModelCheck {
        var check = ModelCheck(
            provider: embeddings?.providerName ?? "", model: embeddings?.model ?? "",
            endpoint: embeddings?.endpoint?.description, searched: subject)
        let began = ContinuousClock.now
        do { check.warning = try await withTimeout(ModelClient.checkTimeout) { try await search() } } catch is TimedOut
        {
            check.error = AgentError(
                .embeddingFailed, "the search of \(subject) did not finish within \(ModelClient.checkTimeout)",
                hint: "check the load of the embedding model's server")
        } catch let error as MeshError {
            check.error = AgentError(error.code.rawValue, error.message, hint: error.hint)
        } catch {
            check.error = error as? AgentError ?? AgentError(.embeddingFailed, plainText(of: error))
        }
        check.milliseconds = Int((ContinuousClock.now - began) / .milliseconds(1))
        return check
    }
}

extension ModelClient {
    /// Long enough for a served model to start.
    public static let checkTimeout = Duration.seconds(300)
    private static let rolesWithoutTools = ["planner", "supervisor", "summarizer", "synthesizer"]
    private static let probe = ToolDescription(
        name: "get_weather", description: "Returns the current weather in a city.",
        parameters: ["type": "object", "properties": ["city": ["type": "string"]], "required": ["city"]])

    /// Asks each model of an agent to call a tool, without retries, fallbacks or circuit breakers.
    public func check(_ spec: ModelSpec, needsTools: Bool) async -> [ModelCheck] {
        let groups = [("default", spec.standard)] + spec.roles.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        let calls = groups.flatMap { role, group in
            let getsTools = needsTools && !Self.rolesWithoutTools.contains(role)
            return group.candidates.map { ($0, getsTools && $0.capabilities.contains(.tools)) }
        }
        return await withTaskGroup(of: (Int, ModelCheck).self) { group in
            for (index, call) in calls.enumerated() {
                group.addTask {
                    let outcome = await self.check(call.0, needsTools: call.1)
                    return (index, outcome)
                }
            }
            var checks: [(Int, ModelCheck)] = []
            for await check in group { checks.append(check) }
            return checks.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    private func check(_ listed: ModelCandidate, needsTools: Bool) async -> ModelCheck {
        var candidate = listed
        candidate.policy.retriesMax = 0
        let model = self.model(for: candidate)
        let began = ContinuousClock.now
        var check = ModelCheck(
            provider: candidate.providerName, model: candidate.model, endpoint: candidate.endpoint?.description)
        do {
            let reply = try await withTimeout(Self.checkTimeout) { try await Self.ask(model, needsTools: needsTools) }
            check.calledTool = Self.callsProbe(reply)
            if !check.calledTool, needsTools || reply.text.allSatisfy(\.isWhitespace) {
                check.error = Self.fault(of: reply, from: candidate, needsTools: needsTools)
            }
        } catch {
            check.error =
                error as? AgentError
                ?? AgentError(
                    .modelTimeout, "\(candidate.label) did not finish within \(Self.checkTimeout)",
                    hint: "check the server's load, or set max_tokens")
        }
        check.milliseconds = Int((ContinuousClock.now - began) / .milliseconds(1))
        return check
    }

    private static func callsProbe(_ reply: ChatReply) -> Bool {
        reply.toolCalls.contains { $0.name == self.probe.name && $0.argumentObject != nil }
    }

    /// A model that needs no tools and cannot use them is asked again without.
    private static func ask(_ model: any ChatModel, needsTools: Bool) async throws -> ChatReply {
        let question = [ChatMessage(.user, "What is the weather in Paris? Use the tool get_weather.")]
        do {
            let reply = try await model.chat(ChatRequest(messages: question, tools: [self.probe])) { _ in }
            if needsTools || self.callsProbe(reply) || !reply.text.allSatisfy(\.isWhitespace) { return reply }
        } catch let error as AgentError where !needsTools && error.has(.modelRequestRejected) {}
        return try await model.chat(ChatRequest(messages: [ChatMessage(.user, "Say hello.")])) { _ in }
    }

    private static func fault(of reply: ChatReply, from candidate: ModelCandidate, needsTools: Bool) -> AgentError {
        guard !reply.isTruncated else {
            return AgentError(
                .modelTruncated,
                "\(candidate.label) reached its token limit before it \(needsTools ? "called the tool" : "answered")",
                hint: "raise the model's max_tokens")
        }
        guard needsTools else {
            return AgentError(
                .modelInvalidResponse, "\(candidate.label) gave an empty answer",
                hint: "check the model's chat template, and the server's log")
        }
        let said = reply.toolCalls.first.map { "\($0.name)(\($0.arguments))" } ?? reply.text
        return AgentError(
            .modelInvalidResponse,
            "\(candidate.label) made no valid tool call; it answered: \(excerpt(of: said.utf8, hiding: nil))",
            hint: "choose a model that is trained for tools, and let its server parse them: "
                + "--jinja for llama.cpp, --tool-call-parser for vLLM")
    }
}
