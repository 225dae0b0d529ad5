internal import MeshAPI
package import MeshDocuments
internal import MeshEngine
package import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

/// Where a PostgreSQL database is, as a definition says it.
package struct PostgresDatabase: Sendable {
    /// By libpq's keywords. `dbname` may be a whole URL.
    private var settings: [String: String] = [:]
    private var secrets: [String: APIKey.Source] = [:]

    /// Reads a URL from `urlField` or from the variable that `{urlField}_env` names, or else `connection`.
    package init(_ fields: FieldReader, urlField: String) throws {
        if let variable = try fields.optional(urlField + "_env", as: SecretVariable.self) {
            self.secrets["dbname"] = variable.source
        } else if let url = try fields.optional(urlField, as: String.self) {
            let user = url.split(separator: "@").dropLast().first?.split(separator: "//").last
            if user?.contains(":") == true || url.contains("password") {
                throw fields.error(urlField, "would store a password", hint: "name a variable with \(urlField)_env")
            }
            self.settings["dbname"] = url
        } else {
            let connection = try fields.requiredSection("connection")
            for (field, keyword) in ["host": "host", "port": "port", "database": "dbname", "user": "user"] {
                self.settings[keyword] = try connection.optional(field)
            }
            self.secrets["password"] = try connection.optional("password_env", as: SecretVariable.self)?.source
            let host = self.settings["host"] ?? ""
            let port = self.settings["port"] ?? "5432"
            guard let stored = try connection.secret("password", sentTo: ["postgres://\(host):\(port)"]) else {
                self.settings["password"] = try connection.optional("password", as: StoredPassword.self)?.text
                return
            }
            // libpq takes a list of hosts, and further settings in the database's name.
            guard
                [host, port, self.settings["dbname"] ?? "-"].allSatisfy({
                    $0.isIdentifier(bytesMax: 255, punctuation: "._-")
                }),
                self.secrets["password"] == nil
            else {
                throw connection.error("password", "needs one plain host, port and database, and no password_env")
            }
            (self.secrets["password"], self.settings["port"]) = (.stored(stored), port)
        }
    }

    /// Runs the statements in one transaction on a new connection, and returns the result of the last.
    package func run(_ statements: [SQLStatement], readOnly: Bool, rowsMax: Int, timeout: Duration) async throws
        -> SQLResult
    {
        try await self.transaction(readOnly: readOnly, timeout: timeout) { execute in
            var result = SQLResult()
            for statement in statements { result = try execute(statement, rowsMax) }
            return result
        }
    }

    /// Runs `body` in one transaction on a new connection.
    func transaction<Value: Sendable>(
        readOnly: Bool, timeout: Duration, _ body: @escaping @Sendable (SQLExecutor) throws -> Value
    ) async throws -> Value {
        // The URL comes first, so that it cannot replace the later settings.
        await SecretVault.fetchKeys(for: self.secrets.values.compactMap(\.reference))
        let named = try self.settings.merging(self.secrets.mapValues { try $0.read().revealSecret() }) { $1 }
        let settings =
            named.sorted(by: <).map { ($0.key, $0.value) } + [("connect_timeout", "10"), ("client_encoding", "UTF8")]
        let preamble = [
            readOnly ? "BEGIN READ ONLY" : "BEGIN", "SET LOCAL client_min_messages = error",
            "SET LOCAL statement_timeout = \(timeout.wholeMilliseconds)",
        ]
        do {
            return try await withTimeout(timeout) {
                try await BlockingWork.run { work in
                    let connection = try PostgresConnection(settings, work: work)
                    for text in preamble {
                        _ = try connection.execute(SQLStatement(text), rowsMax: 0, stopsEarly: false)
                    }
                    let result = try body { try connection.execute($0, rowsMax: $1, stopsEarly: readOnly) }
                    if !readOnly { _ = try connection.execute(SQLStatement("COMMIT"), rowsMax: 0, stopsEarly: false) }
                    return result
                }
            }
        } catch is TimedOut {
            throw AgentError(.databaseFailed, "PostgreSQL did not answer within \(timeout)")
        } catch let error as AgentError where error.message.contains("password authentication failed") {
            // libpq has no code for the failure of a connection.
            let source = self.secrets["password"] ?? self.secrets["dbname"]
            await RefusedCredential.report(source?.description ?? "the password", by: "PostgreSQL")
            throw error
        }
    }

    /// Accepted only in an Astromesh file, which has no other way to give a password.
    private struct StoredPassword: Decodable {
        var text: String

        init(from decoder: any Decoder) throws {
            let hint = "name a variable with password_env"
            guard decoder.isLenient else { throw decoder.error("would be stored with the definition", hint: hint) }
            decoder.warn("is stored with the definition, and shown with it; \(hint)")
            self.text = try decoder.singleValueContainer().decode(String.self)
        }
    }
}

/// The name of an environment variable that holds a secret, alone or as `${NAME}`.
struct SecretVariable: Decodable, Sendable {
    var source: APIKey.Source

    init(from decoder: any Decoder) throws {
        let text = try decoder.singleValueContainer().decode(String.self)
        let isBraced = text.hasPrefix("${") && text.hasSuffix("}")
        let name = isBraced ? String(text.dropFirst(2).dropLast()) : text
        let isVariableOnly = decoder.codingPath.last?.stringValue.hasSuffix("_env") == true
        guard isBraced || isVariableOnly,
            name.isIdentifier(bytesMax: 128, punctuation: "_"),
            !["MESHNODE_TOKEN", "MESHNODE_ADMIN_TOKEN"].contains(name)
        else {
            let stored = isVariableOnly ? "" : ", or ${secret:NAME} after 'meshnode secrets set NAME'"
            throw decoder.error(
                "must name an environment variable" + (isVariableOnly ? "" : " or a stored secret"),
                hint: "definitions are stored and shown, so write ${NAME}" + stored)
        }
        self.source = .environment(name)
    }
}

extension FieldReader {
    /// A channel's `${NAME}` or `${secret:NAME}`.
    package func channelSecret(_ key: String, sentTo url: Endpoint?) throws -> APIKey.Source {
        try self.secret(key, sentTo: url.map { [$0.location] } ?? []).map(APIKey.Source.stored)
            ?? self.required(key, as: SecretVariable.self).source
    }
}
