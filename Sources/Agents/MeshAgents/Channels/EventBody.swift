internal import MeshAPI
internal import MeshSupport

/// Reads what a sender posts to a channel.
enum EventBody {
    /// JSON, or a form. A form is the JSON in its field `payload`, or else an object of its fields. Nil for anything else.
    static func json(of body: [UInt8], type: String?) -> JSONValue? {
        // curl calls any body a form.
        if let json = try? JSON.decode(JSONValue.self, from: body) { return json }
        guard type?.lowercased().hasPrefix("application/x-www-form-urlencoded") == true,
            let text = String(validating: body, as: UTF8.self)
        else { return nil }
        var fields = JSONObject()
        for pair in text.split(separator: "&") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).compactMap {
                percentDecoded($0.replacing("+", with: " "))
            }
            guard parts.count == 2 else { return nil }
            // A name that is repeated has a list.
            fields[parts[0]] =
                fields[parts[0]].map { .array(($0.array ?? [$0]) + [.string(parts[1])]) } ?? .string(parts[1])
        }
        guard fields.count == 1, let payload = fields["payload"]?.string else {
            return fields.isEmpty ? nil : .object(fields)
        }
        return try? JSON.decode(JSONValue.self, from: payload.utf8)
    }
}
