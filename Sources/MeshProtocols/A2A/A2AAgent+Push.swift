internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

// A push notification configuration is a webhook of the task's first run, and of its later runs that are open.
extension A2AAgent {
    private static let tokenHeader = "X-A2A-Notification-Token"

    func push(_ operation: A2AOperation, _ params: JSONValue) async throws -> JSONValue {
        let isCurrent = self.version == .current
        let found = try await self.task(params.requiredString(isCurrent || operation == .createPush ? "taskId" : "id"))
        let task = found.id
        let idField = isCurrent ? "id" : "pushNotificationConfigId"
        switch operation {
        case .createPush:
            let webhook = try self.webhook(isCurrent ? params : params["pushNotificationConfig"] ?? [:])
            try await self.service.push.check(webhook)
            try await self.add(webhook, to: found)
            return self.configuration(webhook, of: task)
        case .getPush:
            let id = try isCurrent ? params.requiredString(idField) : params.optionalString(idField)
            guard let webhook = try await self.service.push.webhooks(of: task).first(where: { $0.id == id ?? $0.id })
            else {
                throw RPCError(.taskNotFound, "task \(task) has no such push notification configuration")
            }
            return self.configuration(webhook, of: task)
        case .deletePush:
            let id = try params.requiredString(idField)
            for run in Set([task] + found.turns.map(\.run.id)) {
                try await self.service.push.removeWebhook(id, from: run)
            }
            return isCurrent ? [:] : .null
        default:
            let all = JSONValue.array(
                try await self.service.push.webhooks(of: task).map { self.configuration($0, of: task) })
            return isCurrent ? ["configs": all, "nextPageToken": ""] : all
        }
    }

    func add(_ webhook: RunWebhook, to task: A2ATask) async throws {
        let later = task.turns.map(\.run).filter { !$0.status.isFinal && $0.id != task.id }
        for run in [task.id] + later.map(\.id) { try await self.service.push.add(webhook, to: run) }
    }

    func webhook(_ json: JSONValue) throws -> RunWebhook {
        let url = try json.requiredString("url")
        var headers = ["Content-Type": self.version == .current ? "application/a2a+json" : "application/json"]
        headers[Self.tokenHeader] = try json.optionalString("token")
        if let authentication = try json.optionalObject("authentication"),
            let credentials = try authentication.optionalString("credentials")
        {
            guard let scheme = (authentication["scheme"] ?? authentication["schemes"]?.array?.first)?.string,
                !scheme.isEmpty, !scheme.contains(" ")
            else { throw RPCError(.invalidParams, "'authentication' needs a scheme, such as Bearer") }
            headers["Authorization"] = "\(scheme) \(credentials)"
        }
        // Without an id, a client that sends its configuration with every message still has only one.
        return RunWebhook(
            id: try json.optionalString("id") ?? digest(url), url: url, headers: headers, format: self.version.rawValue)
    }

    /// The credentials are never shown again.
    private func configuration(_ webhook: RunWebhook, of task: String) -> JSONValue {
        let scheme = webhook.headers["Authorization"].map { JSONValue.string(String($0.prefix { $0 != " " })) }
        let authentication = scheme.map {
            self.version == .current ? ["scheme": $0] : ["schemes": JSONValue.array([$0])]
        }
        let fields = JSONValue(present: [
            "id": .string(webhook.id), "url": .string(webhook.url),
            "token": webhook.headers[Self.tokenHeader].map(JSONValue.string),
            "authentication": authentication.map(JSONValue.object),
            "taskId": self.version == .current ? .string(task) : nil,
        ])
        return self.version == .current ? fields : ["taskId": .string(task), "pushNotificationConfig": fields]
    }
}
