internal import MeshAPI
internal import MeshJournal
internal import MeshModels
internal import MeshPlacement

extension ActorDefinition {
    /// A Slack channel reads a variable in place of a token that it was not given. If that is not set, the app is silent.
    var slackWarnings: [String] {
        guard case .named(_, let spec) = self.handler, spec.contains(#""slack""#.utf8), let document = self.json
        else { return [] }
        let channels = ((document["spec"] ?? document)["channels"]?.array ?? []).filter { $0["type"] == "slack" }
        return channels.flatMap { channel -> [String] in
            func lacks(_ field: String) -> Bool { channel["config"]?[field]?.string == nil }
            func isUnset(_ variable: String) -> Bool { APIKey.Source.environment(variable).peek() == nil }
            var warnings: [String] = []
            if lacks("app_token"), lacks("signing_secret"), isUnset("SLACK_SIGNING_SECRET") {
                warnings.append(
                    "its Slack channel has neither app_token nor signing_secret, and SLACK_SIGNING_SECRET is not set on "
                        + "this node, so it gets no messages; add app_token: ${secret:NAME} for Socket Mode")
            }
            if lacks("bot_token"), isUnset("SLACK_BOT_TOKEN") {
                warnings.append(
                    "its Slack channel has no bot_token, and SLACK_BOT_TOKEN is not set on this node, so it cannot "
                        + "answer; add bot_token: ${secret:NAME}")
            }
            return warnings
        }
    }
}
