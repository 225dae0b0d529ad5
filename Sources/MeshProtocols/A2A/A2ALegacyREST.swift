internal import MeshAPI

/// Translates between HTTP+JSON of A2A 0.3 and that version's JSON-RPC. They have different names for the same things.
struct A2ALegacyREST: Sendable {
    let operation: A2AOperation
    /// The official Python client puts the base64 text of a file into the field for its bytes, and fails on real bytes.
    let encodesBytesTwice: Bool

    // MARK: Requests

    /// `params` has the names of ProtoJSON, and the path's parameters as in 1.0.
    func params(_ params: JSONValue) -> JSONValue {
        switch self.operation {
        case .send, .stream:
            var message = (params.member("message") ?? params["request"])?.object
            if let content = message?["content"]?.array { message?["parts"] = .array(content.map(self.rpcPart)) }
            var options = params["configuration"]?.object
            // ProtoJSON leaves out `false`, and a length of 0 means no limit here.
            if let given = options {
                options?["blocking"] = given["blocking"] ?? false
                options?["pushNotificationConfig"] = given["pushNotification"] ?? given["pushNotificationConfig"]
                if given["historyLength"] == 0 { options?["historyLength"] = nil }
            }
            let changed = JSONValue(present: [
                "message": message.map(JSONValue.object), "configuration": options.map(JSONValue.object),
            ])
            return .object((params.object ?? [:]).merging(changed.object ?? [:]) { $1 })
        case .createPush:
            var config = (params.member("config") ?? params)["pushNotificationConfig"]?.object ?? [:]
            config["id"] = config["id"] ?? params["configId"]
            return JSONValue(present: ["taskId": params["taskId"], "pushNotificationConfig": .object(config)])
        case .getPush, .listPush, .deletePush:
            return JSONValue(present: ["id": params["taskId"], "pushNotificationConfigId": params["id"]])
        default: return params
        }
    }

    private func rpcPart(_ part: JSONValue) -> JSONValue {
        if let data = part["data"]?["data"] { return JSONValue(present: ["data": data, "metadata": part["metadata"]]) }
        guard var file = part["file"]?.object else { return part }
        (file["bytes"], file["uri"]) = (file["fileWithBytes"], file["fileWithUri"])
        if self.encodesBytesTwice, let bytes = file["bytes"]?.string.flatMap(Base64.decode),
            case let inner = String(decoding: bytes, as: UTF8.self), Base64.decode(inner) != nil
        {
            file["bytes"] = .string(inner)
        }
        return JSONValue(present: ["file": .object(file), "metadata": part["metadata"]])
    }

    // MARK: Responses

    func response(_ result: JSONValue) -> JSONValue {
        switch self.operation {
        case .send, .stream, .subscribe:
            let field = (result["kind"]?.text ?? "").replacing("-", with: "_").lowerCamelCased
            return .object([field: self.proto(result)])
        case .createPush, .getPush: return Self.configuration(result)
        case .listPush: return ["configs": .array((result.array ?? []).map(Self.configuration))]
        case .deletePush: return [:]
        case .get, .cancel: return self.proto(result)
        case .list: return self.proto(result["tasks"] ?? [])
        case .extendedCard: return result
        }
    }

    private static func configuration(_ json: JSONValue) -> JSONValue {
        let config = json["pushNotificationConfig"] ?? [:]
        let name = "tasks/\(json["taskId"]?.text ?? "")/pushNotificationConfigs/\(config["id"]?.text ?? "")"
        return ["name": .string(name), "pushNotificationConfig": config]
    }

    /// The protobuf JSON form of a task, an event, a status, a message, an artifact or a part, or of a list of them.
    private func proto(_ json: JSONValue) -> JSONValue {
        if let elements = json.array { return .array(elements.map(self.proto)) }
        guard var fields = json.object else { return json }
        let kind = fields.removeValue(forKey: "kind")
        for name in ["status", "message", "history", "artifact", "artifacts", "parts"] {
            fields[name] = fields[name].map(self.proto)
        }
        if let state = fields["state"]?.string {
            let name = state == "canceled" ? "CANCELLED" : state.uppercased().replacing("-", with: "_")
            fields["state"] = .string("TASK_STATE_" + name)
        }
        if kind == "message" {
            let parts = fields.removeValue(forKey: "parts")
            fields["content"] = parts
            fields["role"] = fields["role"] == "user" ? "ROLE_USER" : "ROLE_AGENT"
        }
        if kind == "data" { return ["data": .object(fields)] }
        guard let file = fields["file"] else { return .object(fields) }
        let bytes = file["bytes"]?.string.map { self.encodesBytesTwice ? Base64.encode(Array($0.utf8)) : $0 }
        let translated = JSONValue(present: [
            "name": file["name"], "mimeType": file["mimeType"], "fileWithUri": file["uri"],
            "fileWithBytes": bytes.map(JSONValue.string),
        ])
        return ["file": translated]
    }
}
