package import MeshAPI

/// Changes values in the text of one YAML document, and leaves the rest of the text as it is: comments, order and quotes.
///
/// It reads each result again, and refuses one that does not mean what the edit asked for.
package struct YAMLEditor {
    package private(set) var text: String
    package private(set) var document: Document

    /// JSON, which has no comments to lose, becomes YAML.
    package init(_ text: String) throws(DocumentError) {
        let lines = text.drop { $0 == "\u{FEFF}" }.split(omittingEmptySubsequences: false) {
            $0 == "\r\n" || $0 == "\r"
        }
        self.text = lines.joined(separator: "\n")
        self.document = try Self.document(in: self.text)
        if let json = try? JSON.decode(JSONValue.self, from: self.text.utf8), json.object != nil {
            self.text = YAMLFragment.document(json)
            self.document = try Self.document(in: self.text)
        }
    }

    package mutating func apply(_ edit: YAMLEdit) throws(DocumentError) {
        let name = DocumentDecoder.name(of: edit.path.map(\.text))
        var asWritten = edit
        if case .set(let value) = edit.change { asWritten.change = .set(Document(value).written) }
        let before = self.document.written
        if case .remove = edit.change, before.value(at: edit.path) == nil { return }
        guard !edit.path.isEmpty, edit.path.count <= DocumentParser.depthMax,
            let wanted = edit.applied(to: try self.document.json(path: [], texts: [])),
            let expected = asWritten.applied(to: before)
        else { throw DocumentError("the document has no place for \(name)", at: nil, hint: "change it in the YAML") }
        let outline = try YAMLOutline(self.text)
        for usesBlocks in [true, false] {
            let splice = YAMLSplice(outline: outline, fragment: YAMLFragment(usesBlocks: usesBlocks), wanted: wanted)
            guard let (text, isShared) = splice.text(after: edit), let document = try? Self.document(in: text) else {
                continue
            }
            // A change below an anchor also shows at its aliases.
            let compared = isShared ? Array(edit.path.dropLast()) : []
            guard document.written.value(at: compared) == expected.value(at: compared) else { continue }
            self.text = text
            self.document = document
            return
        }
        throw DocumentError(
            "\(name) is written in a way that a form cannot change, such as with an anchor or a merge key", at: nil,
            hint: "change it in the YAML")
    }

    /// Replaces a text in every value that has it, with the quotes that the result needs.
    package mutating func replace(_ old: String, with new: String) throws(DocumentError) {
        let found = self.document.descendants().filter { $0.value.typedScalar?.string?.contains(old) == true }
        for path in found.map(\.path) {
            // A change at an anchor has also changed its aliases.
            guard let text = self.document.written.value(at: path)?.string, text.contains(old) else { continue }
            try self.apply(YAMLEdit(.set(.string(text.replacing(old, with: new))), at: path))
        }
    }

    private static func document(in text: String) throws(DocumentError) -> Document {
        let parts = try DocumentParser.parse(Array(text.utf8))
        guard parts.count <= 1 else {
            throw DocumentError(
                "a draft is one definition, and this is a second one", at: parts[1].document.place,
                hint: "apply a file of several definitions with 'meshnode apply'")
        }
        return parts.first?.document ?? Document(.null)
    }
}

extension Document {
    package struct Descendant {
        package var path: [YAMLEdit.Step]
        /// The place of its key, or of the value if it has none.
        package var place: Place
        package var value: Document

        /// As messages write it, such as `spec.tools[0].url`.
        package var name: String { DocumentDecoder.name(of: self.path.map(\.text)) }
    }

    /// The document as JSON in which every scalar is a string, so that `1.0` and `no` stay as they are written.
    package var written: JSONValue {
        switch self.content {
        case .null: .null
        case .scalar(let text): .string(text)
        case .sequence(let elements): .array(elements.map(\.written))
        case .mapping(let fields): .object(fields.reduce(into: JSONObject()) { $0[$1.key] = $1.value.written })
        }
    }

    /// Each before its own descendants.
    package func descendants(below path: [YAMLEdit.Step] = []) -> [Descendant] {
        let children: [Descendant] =
            switch self.content {
            case .null, .scalar: []
            case .sequence(let elements):
                elements.enumerated().map { Descendant(path: path + [.index($0)], place: $1.place, value: $1) }
            case .mapping(let fields):
                fields.map { Descendant(path: path + [.key($0.key)], place: $0.place, value: $0.value) }
            }
        return children.flatMap { [$0] + $0.value.descendants(below: $0.path) }
    }
}
