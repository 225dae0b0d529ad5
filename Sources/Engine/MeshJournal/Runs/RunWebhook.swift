/// A URL that gets a run's state when the run ends, and when a question opens or closes. This is a stored format.
public struct RunWebhook: Codable, Equatable, Sendable {
    /// The format of a start's `webhook`, whose body is the run.
    package static let runFormat = "run"
    /// The format for a run that a Slack message has started. Its `url` holds the thread.
    package static let slackFormat = "slack"
    /// The format for a run whose channel sends replies. Its `url` holds the message. It waits for the version gate.
    package static let replyFormat = "reply"
    /// The webhooks of these formats also hear of the run's retries.
    package static let formatsFollowingRetries = [runFormat, slackFormat, replyFormat]

    /// Unique within the run.
    public var id: String
    public var url: String
    public var headers: [String: String]
    /// Tells `WebhookDelivery` which body to send.
    public var format: String
    /// In the stored form, the encrypted URL and headers.
    package var encrypted: String?

    private enum CodingKeys: String, CodingKey {
        case id, url, headers, format
        case encrypted = "sealed"
    }

    public init(id: String, url: String, headers: [String: String], format: String) {
        self.id = id
        self.url = url
        self.headers = headers
        self.format = format
    }

    /// To the actor that delivers it.
    package struct Message: Codable {
        package var run: String
        package var webhook: String
        package var failures: Int

        package init(run: String, webhook: String, failures: Int) {
            self.run = run
            self.webhook = webhook
            self.failures = failures
        }
    }
}
