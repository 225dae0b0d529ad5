internal import MeshAPI

/// Finds the smallest part of a text that an edit must rewrite, and rewrites it.
struct YAMLSplice {
    private typealias Node = YAMLOutline.Node

    let outline: YAMLOutline
    let fragment: YAMLFragment
    /// The whole document after the edit.
    let wanted: JSONValue

    /// `isShared` says that the path passes an anchor. Nil if the text has a form that this type cannot change.
    func text(after edit: YAMLEdit) -> (text: String, isShared: Bool)? {
        guard var node = self.outline.root, !node.entries.isEmpty else {
            let rest = self.outline.replacing(self.outline.root?.range ?? 0..<0, with: "")
            return (rest + self.fragment.lines(of: self.wanted).map { $0 + "\n" }.joined(), false)
        }
        // As far as the path is written out. It ends early at an alias, a merged key or a missing value.
        var trail: [(parent: Node, index: Int)] = []
        for step in edit.path {
            let index: Int? =
                switch step {
                case .key(let key): node.entries.firstIndex { $0.key?.text == key }
                case .index(let index): index < node.entries.count ? index : nil
                }
            guard let index else { break }
            trail.append((node, index))
            node = node.entries[index].value
        }
        let isShared = node.anchor != nil || trail.contains { $0.parent.anchor != nil }
        func value(_ depth: Int) -> JSONValue { self.wanted.value(at: edit.path.prefix(depth)) ?? .null }
        func rewrite(_ depth: Int) -> String? {
            depth == 0 ? nil : self.replacing(trail[depth - 1].index, of: trail[depth - 1].parent, with: value(depth))
        }
        let text: String?
        if trail.count < edit.path.count {
            text =
                node.entries.isEmpty
                ? rewrite(trail.count) : self.appending(value(trail.count + 1), as: edit.path[trail.count], to: node)
        } else {
            let (parent, index) = trail[trail.count - 1]
            switch edit.change {
            case .set: text = rewrite(trail.count)
            case .remove: text = parent.entries.count == 1 ? rewrite(trail.count - 1) : self.removing(index, of: parent)
            case .moveDown: text = self.exchanging(index, of: parent)
            }
        }
        return text.map { ($0, isShared) }
    }

    private func replacing(_ index: Int, of parent: Node, with value: JSONValue) -> String? {
        let (key, old) = parent.entries[index]
        let anchor = old.anchor.map { "&" + $0 }
        if parent.isFlow {
            let lead = (old.range.isEmpty ? " " : "") + (anchor.map { $0 + " " } ?? "")
            return self.outline.replacing(old.range, with: lead + YAMLFragment.inline(value))
        }
        guard let start = self.start(of: index, in: parent),
            let sign = key.map({ self.outline.scalars[$0.range.upperBound...].firstIndex(of: ":") }) ?? start,
            // A key that is written as `? key` need not have a colon.
            sign < old.range.lowerBound
        else { return nil }
        var lines =
            key == nil && anchor == nil ? self.fragment.lines(afterDash: value) : self.fragment.lines(afterColon: value)
        let end = self.outline.endOfLine(at: old.range.upperBound)
        lines[0] = (anchor.map { " " + $0 } ?? "") + lines[0] + self.comment(after: sign, of: old)
        let rest = YAMLFragment.indented(lines.dropFirst(), by: self.column(of: start))
        return self.outline.replacing(sign + 1..<end, with: ([lines[0]] + rest).joined(separator: "\n"))
    }

    /// The comment on the line of a value's colon or dash, with the spaces before it.
    private func comment(after sign: Int, of value: Node) -> String {
        let end = self.outline.endOfLine(at: sign)
        let isBlockScalar = self.outline.scalars[sign + 1..<end].first { $0 != " " }.map { $0 == "|" || $0 == ">" }
        guard value.range.upperBound <= end || value.range.lowerBound > end || isBlockScalar == true else { return "" }
        let from = value.range.upperBound <= end ? max(sign + 1, value.range.upperBound) : sign + 1
        guard var hash = self.outline.scalars[from..<end].firstIndex(of: "#") else { return "" }
        while hash > from, self.outline.scalars[hash - 1] == " " { hash -= 1 }
        return (self.outline.scalars[hash] == " " ? "" : " ") + self.outline.text(in: hash..<end)
    }

    private func appending(_ value: JSONValue, as step: YAMLEdit.Step, to parent: Node) -> String? {
        let entry: JSONValue = if case .key(let key) = step { .object([key: value]) } else { .array([value]) }
        let last = parent.entries[parent.entries.count - 1].value.range.upperBound
        if parent.isFlow {
            return self.outline.replacing(last..<last, with: ", " + YAMLFragment.inline(entry).dropFirst().dropLast())
        }
        guard let start = self.start(of: 0, in: parent) else { return nil }
        let end = self.outline.endOfLine(at: last)
        let lines = YAMLFragment.indented(self.fragment.lines(of: entry), by: self.column(of: start))
        let text = "\n" + lines.joined(separator: "\n") + (end == self.outline.scalars.count ? "\n" : "")
        return self.outline.replacing(end..<end, with: text)
    }

    /// The parent has another entry.
    private func removing(_ index: Int, of parent: Node) -> String? {
        guard let start = self.start(of: index, in: parent) else { return nil }
        let end = parent.entries[index].value.range.upperBound
        let line = self.outline.startOfLine(at: start)
        if !parent.isFlow, self.outline.scalars[line..<start].allSatisfy({ $0 == " " }) {
            let next = min(self.outline.endOfLine(at: end) + 1, self.outline.scalars.count)
            return self.outline.replacing(line..<next, with: "")
        }
        guard index + 1 < parent.entries.count else {
            return self.outline.replacing(parent.entries[index - 1].value.range.upperBound..<end, with: "")
        }
        return self.start(of: index + 1, in: parent).map { self.outline.replacing(start..<$0, with: "") }
    }

    /// An element of a block takes along the comment at the end of its last line.
    private func exchanging(_ index: Int, of parent: Node) -> String? {
        let ranges = [index, index + 1].compactMap { index -> Range<Int>? in
            let end = parent.entries[index].value.range.upperBound
            return self.start(of: index, in: parent).map {
                $0..<(parent.isFlow ? end : self.outline.endOfLine(at: end))
            }
        }
        guard ranges.count == 2, ranges[0].upperBound <= ranges[1].lowerBound else { return nil }
        let parts = [ranges[1], ranges[0].upperBound..<ranges[1].lowerBound, ranges[0]].map(self.outline.text)
        return self.outline.replacing(ranges[0].lowerBound..<ranges[1].upperBound, with: parts.joined())
    }

    /// Where an entry begins: at its key, at its dash, or in a flow at its value.
    private func start(of index: Int, in parent: Node) -> Int? {
        let (key, value) = parent.entries[index]
        guard key == nil, !parent.isFlow else { return (key ?? value).range.lowerBound }
        var end = value.range.lowerBound
        if let sign = self.outline.scalars[self.outline.startOfLine(at: end)..<end].lastIndex(where: { $0 != " " }) {
            return self.outline.scalars[sign] == "-" ? sign : nil
        }
        // The value begins on a line below its dash, perhaps after comments.
        while case let line = self.outline.startOfLine(at: end), line > 0 {
            end = line - 1
            let scalars = self.outline.scalars[self.outline.startOfLine(at: end)..<end]
            if let sign = scalars.prefix(while: { $0 != "#" }).lastIndex(of: "-") { return sign }
        }
        return nil
    }

    private func column(of offset: Int) -> Int { offset - self.outline.startOfLine(at: offset) }
}
