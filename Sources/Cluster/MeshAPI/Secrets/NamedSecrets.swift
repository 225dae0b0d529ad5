/// What definitions name as secrets. It goes by the names of fields, so it also covers new kinds, and the parts of a
/// definition that this version cannot run.
package struct NamedSecrets: Sendable {
    /// Their contents are users' data or schemas.
    private static let dataFields: Set = [
        "body", "context", "input", "input_schema", "labels", "output_schema", "parameters",
    ]
    private static let secretFields: Set = [
        "access_token", "api_key", "app_secret", "client_secret", "connection_string", "dsn", "password", "secret",
        "verify_token",
    ]
    private static let defaultKeys: [(providers: [String], host: String, variable: String)] = [
        (["openai", "openai_compat", "openai_responses"], "api.openai.com", "OPENAI_API_KEY"),
        (["anthropic"], "api.anthropic.com", "ANTHROPIC_API_KEY"),
    ]

    /// The names of the daemon's environment variables that hold secrets.
    package var variables: Set<String> = []
    package var files: Set<String> = []
    /// Those that are written out.
    package var values: Set<String> = []
    /// All variables that occur as `${NAME}`, secret or not.
    package private(set) var references: Set<String> = []
    /// The names of the definition's tools, agents and models.
    private var names: [String] = []

    package init() {}

    package init(in definition: JSONValue) {
        self.add(definition)
        // A URL often ends in its tool's name, and a model cannot call a tool whose name is redacted.
        self.values = self.values.filter { value in !self.names.contains { $0.contains(value) } }
    }

    package mutating func formUnion(_ other: NamedSecrets) {
        self.variables.formUnion(other.variables)
        self.files.formUnion(other.files)
        self.values.formUnion(other.values)
        self.references.formUnion(other.references)
    }

    private mutating func add(_ json: JSONValue) {
        for element in json.array ?? [] { self.add(element) }
        guard let members = json.object else { return }
        self.addDefaults(of: json)
        for (field, value) in members where !Self.dataFields.contains(field) {
            if ["headers", "environment", "env"].contains(field) {
                for (name, text) in value.object ?? [:] {
                    self.add(text.text, named: name, isHeader: field == "headers")
                }
            } else if ["command", "args"].contains(field), let arguments = value.array?.map(\.text) {
                for (previous, argument) in zip([""] + arguments, arguments) { self.add(argument, after: previous) }
            } else if field == "network", let rules = value.array {
                for rule in rules { self.add(networkRule: rule) }
            } else if let text = value.string {
                self.add(text, field: field)
            } else {
                self.add(value)
            }
        }
    }

    /// A model's code must spell out the rule's path, which it cannot do if a name in it is redacted.
    private mutating func add(networkRule rule: JSONValue) {
        guard var members = rule.object, let url = members["url"]?.string else { return self.add(rule) }
        self.values.formUnion(Credentials.found(inURL: url, hasNames: true))
        members["url"] = nil
        self.add(JSONValue.object(members))
    }

    private mutating func add(_ text: String, field: String) {
        if ["agent", "model", "name"].contains(field) {
            self.names.append(text)
        } else if field.hasSuffix("_env"), Self.secretFields.contains(String(field.dropLast(4))) {
            self.variables.formUnion(text.hasPrefix("${") ? Self.references(in: text) : [text])
        } else if field.hasSuffix("_file"), Self.secretFields.contains(String(field.dropLast(5))) {
            self.files.insert(text)
        } else if Self.secretFields.contains(field), text.hasPrefix("${") {
            self.variables.formUnion(Self.references(in: text))
        } else if field == "password" {
            self.values.formUnion(Credentials.parts(of: text))
        } else if field.hasSuffix("url") || field == "endpoint" || Self.secretFields.contains(field) {
            self.values.formUnion(Credentials.found(inURL: text))
        }
    }

    private mutating func add(_ text: String, named name: String, isHeader: Bool) {
        let references = Self.references(in: text)
        self.references.formUnion(references)
        func found(in value: String) -> [String] {
            isHeader ? Credentials.found(inHeader: value, named: name) : Credentials.found(in: value, named: name)
        }
        if references.isEmpty, !text.contains(SecretReference.opening) { self.values.formUnion(found(in: text)) }
        for variable in references {
            let value = Secrets.environment[variable] ?? ""
            if Credentials.isName(variable) || Credentials.isName(name) {
                self.variables.insert(variable)
            } else if !found(in: value).isEmpty {
                self.variables.insert(variable)
            }
        }
    }

    /// `--token VALUE`, `--token=VALUE`, or a URL.
    private mutating func add(_ argument: String, after previous: String) {
        let pair = argument.split(separator: "=", maxSplits: 1).map(String.init)
        let isPair = argument.hasPrefix("--") && pair.count == 2
        let (flag, value) = isPair ? (pair[0], pair[1]) : (previous, argument)
        let isFlag = flag.hasPrefix("--") && !flag.contains("=") && !value.hasPrefix("-")
        self.values.formUnion(Credentials.found(in: value, named: isFlag ? flag : ""))
    }

    /// The variables that a model or a channel reads without naming them.
    private mutating func addDefaults(of json: JSONValue) {
        if json["type"] == "whatsapp" {
            let fields = ["access_token", "app_secret", "verify_token"].filter { json["config"]?[$0] == nil }
            self.variables.formUnion(fields.map { "WHATSAPP_" + $0.uppercased() })
        }
        var provider = (json["provider"] ?? json["source"])?.string
        if provider == "litellm" { provider = json["model"]?.string.map { String($0.prefix { $0 != "/" }) } }
        let hasKey = ["api_key", "api_key_env", "api_key_file"].contains { json[$0]?.string?.isEmpty == false }
        guard provider != nil || json["model"]?.string != nil, !hasKey else { return }
        for key in Self.defaultKeys where key.providers.contains(provider ?? "openai_compat") {
            if json["endpoint"]?.text.contains(key.host) != false { self.variables.insert(key.variable) }
        }
    }

    /// The names in `${NAME}` and `${NAME:-DEFAULT}`.
    private static func references(in text: String) -> [String] {
        text.replacing("$${", with: "").split(separator: "${", omittingEmptySubsequences: false).dropFirst()
            .filter { !$0.hasPrefix("secret:") }.map { String($0.prefix { $0 != "}" && $0 != ":" }) }
    }
}
