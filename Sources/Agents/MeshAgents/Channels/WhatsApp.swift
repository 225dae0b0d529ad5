internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns

/// The formats of the WhatsApp Cloud API.
struct WhatsApp: Sendable {
    private static let textLengthMax = 4_096

    let verifyToken: APIKey.Source
    let accessToken: APIKey.Source
    private let phoneNumber: APIKey.Source?
    private let writtenPhoneNumber: String?
    private let api: Endpoint

    init(_ config: FieldReader?) throws {
        self.api = try config?.optional("api_url") ?? Endpoint("https://graph.facebook.com/v26.0")
        self.verifyToken = try Self.secret("verify_token", in: config)
        self.accessToken = try Self.secret("access_token", in: config, sentTo: self.api)
        let number: String? = try config?.optional("phone_number_id")
        if let config, number?.hasPrefix(SecretReference.opening) == true {
            throw config.error("phone_number_id", "cannot be a secret, since it goes into a URL", hint: "write it out")
        }
        self.writtenPhoneNumber = number?.hasPrefix("${") == true ? nil : number
        self.phoneNumber = self.writtenPhoneNumber == nil ? try Self.secret("phone_number_id", in: config) : nil
    }

    /// Without the field, the variable is `WHATSAPP_` and the field's name.
    static func secret(_ field: String, in config: FieldReader?, sentTo url: Endpoint? = nil) throws -> APIKey.Source {
        guard let config, try config.has(field) else { return .environment("WHATSAPP_" + field.uppercased()) }
        return try config.channelSecret(field, sentTo: url)
    }

    private func phoneNumberID() throws -> String {
        let id = try self.writtenPhoneNumber ?? self.phoneNumber?.read().revealSecret() ?? ""
        guard id.isIdentifier(bytesMax: 64, punctuation: "") else {
            throw AgentError(.channelFailed, "phone_number_id must have only letters and digits")
        }
        return id
    }

    /// Texts, and the captions of media. Delivery reports, and messages to another number of the same app, are left out.
    func messages(in body: JSONValue) -> [Channel.Message] {
        let own = try? self.phoneNumberID()
        let values = (body["entry"]?.array ?? []).flatMap { $0["changes"]?.array ?? [] }.compactMap { $0["value"] }
        let addressed = values.filter { own == nil || $0["metadata"]?["phone_number_id"]?.string ?? own == own }
        return addressed.flatMap { $0["messages"]?.array ?? [] }.compactMap { message in
            // A user with a username may have only a business-scoped id.
            let senders = [message["from"]?.string, message["from_user_id"]?.string].compactMap(\.self)
            guard let id = message["id"]?.string, let sender = senders.first(where: { !$0.isEmpty }) else { return nil }
            let content = message[message.string(at: "type")]
            let text = (content?["body"] ?? content?["caption"] ?? content?["text"])?.string
            return text.map { Channel.Message(id: id, sender: sender, text: $0) }
        }
    }

    func messagesURL() throws -> Endpoint { self.api.appending("/\(try self.phoneNumberID())/messages") }

    /// A long answer becomes several messages.
    static func bodies(of text: String, to recipient: String) -> [JSONValue] {
        // In `to`, a business-scoped id such as `US.1349` would be taken for a phone number.
        let field = recipient.contains(".") ? "recipient" : "to"
        return Chunker(size: self.textLengthMax).chunks(of: text).map {
            [
                "messaging_product": "whatsapp", "recipient_type": "individual", field: .string(recipient),
                "type": "text", "text": ["body": .string($0)],
            ]
        }
    }
}
