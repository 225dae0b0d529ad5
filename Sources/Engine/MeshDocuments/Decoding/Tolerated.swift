public import MeshAPI

/// A value that an Astromesh file may describe although this version does not support it.
///
/// Under `apiVersion: astromesh/v1` such a value becomes a warning, and an error only when it is needed. In other
/// documents it is an error at once.
public struct Tolerated<Value: Decodable & Sendable>: Decodable, Sendable {
    private let result: Result<Value, AgentError>

    /// Nil if the value is not supported.
    public var value: Value? { try? self.result.get() }

    public func get() throws(AgentError) -> Value { try self.result.get() }

    public init(from decoder: any Decoder) throws {
        do { self.result = .success(try Value(from: decoder)) } catch let error as DocumentError {
            guard error.isUnsupported, let decoder = decoder as? DocumentDecoder, decoder.findings.isLenient else {
                throw error
            }
            // The rest of the value is stored without being checked.
            if let key = decoder.document.literalKey {
                throw DocumentError(
                    "api_key would be stored with the definition", at: key.place.known,
                    hint: "use api_key_env or api_key_file")
            }
            decoder.knownKeys = nil
            decoder.nested = []
            let consequence = decoder.path.isEmpty ? "every run will fail" : "\(decoder.name) is left out"
            decoder.findings.warnings.append("\(error.message), so \(consequence)")
            self.result = .failure(AgentError(.unsupported, error.message, hint: error.hint))
        }
    }
}

extension Document {
    /// What `meshnode apply` says about a document that it accepts.
    public func warnings<Value: Decodable>(decoding type: Value.Type) -> [String] {
        let findings = DocumentDecoder.Findings(of: self)
        _ = try? DocumentDecoder(self, path: [], findings: findings).decode(type)
        var seen: Set<String> = []
        return findings.warnings.filter { seen.insert($0).inserted }
    }

    /// The settings that cannot take effect; see `Decoder.refuse`.
    package func faults<Value: Decodable>(decoding type: Value.Type) -> [DocumentError] {
        let findings = DocumentDecoder.Findings(of: self)
        _ = try? DocumentDecoder(self, path: [], findings: findings).decode(type)
        return findings.faults
    }

    /// The stored secrets that the value uses, by the paths of their fields.
    package func secrets<Value: Decodable>(decoding type: Value.Type) -> [[String]: [SecretReference]] {
        let findings = DocumentDecoder.Findings(of: self)
        _ = try? DocumentDecoder(self, path: [], findings: findings).decode(type)
        return findings.storedSecrets
    }

    fileprivate var literalKey: Field? {
        switch self.content {
        case .mapping(let fields):
            fields.first { field in
                let value = field.value.typedScalar ?? ""
                return field.key == "api_key" && value != "" && SecretReference.name(in: value.text) == nil
            }
                ?? fields.lazy.compactMap(\.value.literalKey).first
        case .sequence(let elements): elements.lazy.compactMap(\.literalKey).first
        case .null, .scalar: nil
        }
    }
}

extension Decoder {
    /// Whether the document has `apiVersion: astromesh/v1`.
    public var isLenient: Bool { (self as? DocumentDecoder)?.findings.isLenient ?? false }

    /// Adds a warning about this value or one below it. The text is the value's path followed by `predicate`.
    public func warn(_ predicate: String, at path: [String] = []) {
        (self as? DocumentDecoder)?.findings.warnings.append(self.error(predicate, at: path).message)
    }

    /// Notes a setting that cannot take effect. `meshnode apply` refuses the document, but decoding goes on, so that a
    /// stored definition still loads. `meshnode status` names such a definition.
    package func refuse(_ predicate: String, at path: [String] = [], hint: String) {
        (self as? DocumentDecoder)?.findings.faults.append(self.error(predicate, at: path, hint: hint))
    }
}
