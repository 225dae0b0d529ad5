import Testing

@testable import MeshModels

@Suite struct DefaultModelTests {
    @Test("only OpenAI's own server gets the current default model", arguments: ["openai", "openai_compat"])
    func defaultModel(provider: String) throws {
        func model(_ fields: String) throws -> String {
            try ModelFixture.spec("primary: {provider: \(provider)\(fields)}").standard.candidates[0].model
        }
        let unnamed = try model("")
        let regional = try model(", endpoint: 'https://eu.api.openai.com/v1'")
        let gateway = try model(", endpoint: 'https://gateway.example.com/v1'")
        #expect(unnamed == SuggestedModels.openAI)
        #expect(regional == SuggestedModels.openAI)
        #expect(gateway == "gpt-4o-mini")
    }
}
