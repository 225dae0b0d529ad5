internal import MeshAPI
internal import MeshCore

/// A YAML or JSON document as a tree that knows where everything stood.
public struct Document: Sendable {
    public enum Content: Sendable {
        case null
        /// As written, quotes resolved.
        case scalar(String)
        case sequence([Document])
        case mapping([Field])
    }

    public struct Field: Sendable {
        public var key: String
        public var place: Place
        public var value: Document
    }

    public struct Place: Hashable, Sendable, CustomStringConvertible {
        /// Both from 1; the column counts characters.
        public var line: Int
        public var column: Int

        package init(line: Int, column: Int) { (self.line, self.column) = (line, column) }

        public var description: String { "line \(self.line), column \(self.column)" }
    }

    public var content: Content
    public var place: Place
    /// How far from its place the text of a scalar begins, if the scalar stands on one line as it reads.
    public var indent: Int?
    /// The indentation of the lines of a literal block scalar (`|`), which begin below its place.
    var margin: Int?
    /// A scalar written without quotes, which may therefore be a number or a Boolean.
    var isPlain = false

    public init(content: Content, place: Place) {
        self.content = content
        self.place = place
    }

    /// The single value below these keys of nested mappings.
    package func scalar(at keys: [String]) -> (text: String, place: Place)? {
        switch self.content {
        case .scalar(let text) where keys.isEmpty: (text, self.place)
        case .mapping(let fields): fields.first { $0.key == keys.first }?.value.scalar(at: Array(keys.dropFirst()))
        default: nil
        }
    }

    private var kind: String {
        switch self.content {
        case .null: "nothing"
        case .scalar: "a single value"
        case .sequence: "a list"
        case .mapping: "a mapping"
        }
    }
}

/// What is wrong in a document, where, and what was probably meant.
public struct DocumentError: Error, Hashable, Sendable, CustomStringConvertible {
    public var place: Document.Place?
    public var message: String
    public var hint: String
    /// The document may be valid, but asks for something that this version lacks. See `Tolerated`.
    public var isUnsupported = false

    public init(_ message: String, at place: Document.Place?, hint: String = "") {
        // Both may quote the file.
        self.message = printable(message)
        self.place = place
        self.hint = printable(hint)
    }

    public var description: String { self.place.map { "\($0): \(self.message)" } ?? self.message }
}

extension Document {
    /// The fields of a mapping, all of which must be known.
    package func fields(of owner: String, known: [String]) throws(DocumentError) -> Fields {
        guard case .mapping(let fields) = self.content else {
            throw DocumentError(
                "\(owner) must be a mapping, not \(self.kind)", at: self.place,
                hint: "its fields are \(known.joined(separator: ", "))")
        }
        for field in fields where !known.contains(field.key) {
            let guess = nearest(to: field.key, among: known).map { "did you mean '\($0)'?" }
            throw DocumentError(
                "\(owner) has no field '\(field.key.prefix(64))'", at: field.place,
                hint: guess ?? "its fields are \(known.joined(separator: ", "))")
        }
        return Fields(owner: owner, place: self.place, fields: fields)
    }

    package func string(_ name: String) throws(DocumentError) -> String {
        guard case .scalar(let text) = self.content else {
            throw DocumentError("\(name) must be a string, not \(self.kind)", at: self.place)
        }
        return text
    }

    package func integer(_ name: String, in range: ClosedRange<Int>) throws(DocumentError) -> Int {
        guard case .scalar(let text) = self.content, let value = Int(text), range.contains(value) else {
            throw DocumentError(
                "\(name) must be a whole number from \(range.lowerBound) to \(range.upperBound)", at: self.place)
        }
        return value
    }

    package func duration(_ name: String, in range: ClosedRange<Duration>) throws(DocumentError) -> Duration {
        let text = try self.string(name)
        do {
            let value = try Duration(parsing: text)
            guard range.contains(value) else {
                throw DocumentError("\(name) must be from \(range.lowerBound) to \(range.upperBound)", at: self.place)
            }
            return value
        } catch let error as InvalidValue {
            throw DocumentError("\(name): \(error)", at: self.place)
        } catch let error as DocumentError {
            throw error
        } catch {
            throw DocumentError("\(name): \(error)", at: self.place)
        }
    }

    package func strings(_ name: String) throws(DocumentError) -> [String] {
        guard case .sequence(let elements) = self.content else {
            throw DocumentError("\(name) must be a list of strings, not \(self.kind)", at: self.place)
        }
        var texts: [String] = []
        for element in elements { texts.append(try element.string("each of \(name)")) }
        return texts
    }

    /// A mapping whose keys are free, such as environment variables.
    package func stringMap(_ name: String) throws(DocumentError) -> [(key: String, value: String, place: Place)] {
        guard case .mapping(let fields) = self.content else {
            throw DocumentError("\(name) must be a mapping of strings, not \(self.kind)", at: self.place)
        }
        var pairs: [(key: String, value: String, place: Place)] = []
        for field in fields { pairs.append((field.key, try field.value.string(field.key), field.place)) }
        return pairs
    }
}

/// The fields of one mapping, checked to be known.
package struct Fields {
    package let owner: String
    package let place: Document.Place
    package let fields: [Document.Field]

    /// Nil also for a field without a value: `mailbox:` and nothing after it is as if it were not there.
    package func optional(_ key: String) -> Document? {
        guard let value = self.fields.first(where: { $0.key == key })?.value else { return nil }
        if case .null = value.content { return nil }
        return value
    }

    package func required(_ key: String) throws(DocumentError) -> Document {
        guard let value = self.optional(key) else {
            let place = self.fields.first { $0.key == key }?.place ?? self.place
            throw DocumentError("\(self.owner) lacks '\(key)'", at: place)
        }
        return value
    }
}
