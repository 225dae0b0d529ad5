internal import MeshAPI

extension EngineFaults {
    /// The requests that test a suspect engine. It passes if it answers any of them, or refuses the last one with a 4xx.
    func tests(for deployment: Deployment) -> [Sample] {
        let standard = Self.standardRequests(to: deployment.name)
        if let options = deployment.model, options.engine != nil {
            // The model may be of a kind that cannot answer the preset's request, so the last success comes last.
            return standard.filter { $0.path == Self.testPath(for: options) } + [self.lastSuccess].compactMap(\.self)
        }
        if let success = self.lastSuccess { return [success] }
        // A command's routes are not known, and its callers may have used the wrong one.
        let path = self.lastFailedPath
        guard let failed = standard.first(where: { $0.path == path }) else { return [] }
        return standard.filter { $0.path != path } + [failed]
    }

    private static func testPath(for options: ModelOptions) -> String {
        if options.hasArgument("--rerank", "--reranking") || options.values(of: "--pooling").last == "rank" {
            return "/v1/rerank"
        }
        if options.servesEmbeddings || options.tokenizer != nil || options.hasArgument("--embedding", "--embeddings") {
            return "/v1/embeddings"
        }
        // llama.cpp answers 500 if a chat template fails, which says nothing about its device.
        return options.engine == .llamaCpp ? "/v1/completions" : "/v1/chat/completions"
    }

    /// Requests for the shortest answer, one embedding or one score.
    private static func standardRequests(to name: String) -> [Sample] {
        func sample(_ path: String, _ body: JSONValue) -> Sample {
            Sample(path: path, body: JSON.encode(body), isStandard: true)
        }
        let model = JSONValue.string(name)
        let messages: JSONValue = [["role": "user", "content": "Hello"]]
        return [
            sample("/v1/chat/completions", ["model": model, "messages": messages, "max_tokens": 1]),
            sample("/v1/completions", ["model": model, "prompt": "Hello", "max_tokens": 1]),
            sample("/v1/messages", ["model": model, "messages": messages, "max_tokens": 1]),
            sample("/v1/responses", ["model": model, "input": "Hello", "max_output_tokens": 16]),
            sample("/v1/embeddings", ["model": model, "input": "Hello"]),
            sample("/v1/rerank", ["model": model, "query": "Hello", "documents": ["Hello"]]),
        ]
    }
}
