internal import MeshAPI
internal import MeshCore
internal import MeshKnowledge

/// The variables of a `.env` file, in the dialect that python-dotenv, Compose and shells have in common.
struct EnvFile: Equatable, Sendable {
    /// A `${NAME}` that no earlier line has set.
    struct OuterUse: Equatable, Sendable {
        var name: String
        /// The variable whose value has it.
        var variable: String
        var hasDefault: Bool
    }

    private(set) var variables: [String: String] = [:]
    /// The lines that were skipped. They name no value, since it may be a secret.
    private(set) var problems: [String] = []
    private(set) var outerUses: [OuterUse] = []
    private var prefersOwn = false

    init() {}

    /// - Parameter inherited: what `${NAME}` means. With `prefersOwn`, that applies only if no earlier line sets it.
    init(bytes: [UInt8], inherited: [String: String], prefersOwn: Bool = false) {
        self.prefersOwn = prefersOwn
        let text: String
        do { text = try TextEncoding.decode(bytes).withLineFeeds } catch {
            self.problems = ["\(error.message), so no variable is read; \(error.hint)"]
            return
        }
        let lines = text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false).map(Array.init)
        var index = 0
        while index < lines.count {
            let number = index + 1
            if let problem = self.read(lines, at: &index, inherited: inherited) {
                self.problems.append("line \(number) is skipped: \(problem)")
            }
        }
    }

    private typealias Text = ArraySlice<Unicode.Scalar>

    /// Reads one assignment and moves past it, or returns what is wrong with its first line.
    private mutating func read(_ lines: [[Unicode.Scalar]], at index: inout Int, inherited: [String: String]) -> String?
    {
        var rest = lines[index].drop(while: Self.isBlank)
        index += 1
        guard let first = rest.first, first != "#" else { return nil }
        if rest.starts(with: "export".unicodeScalars), rest.dropFirst(6).first.map(Self.isBlank) == true {
            rest = rest.dropFirst(6).drop(while: Self.isBlank)
        }
        let name = rest.prefix { $0 != "=" && $0 != "#" && !Self.isBlank($0) }
        rest = rest.dropFirst(name.count).drop(while: Self.isBlank)
        guard let initial = name.first, !("0"..."9" ~= initial), name.allSatisfy(Self.isInName), rest.first == "="
        else {
            return "write NAME=VALUE"
        }
        rest = rest.dropFirst()
        let known = self.variables.merging(inherited) { self.prefersOwn || $1.isEmpty ? $0 : $1 }
        let value: String?
        if let quote = rest.first(where: { !Self.isBlank($0) }), quote == "\"" || quote == "'" {
            var body = Array(rest.drop(while: Self.isBlank).dropFirst())
            var last = index
            var end = Self.position(of: quote, in: body[...])
            while end == nil, last < lines.count {
                let start = body.count
                body += ["\n"] + lines[last]
                last += 1
                end = Self.position(of: quote, in: body[start...])
            }
            guard let end, (body[(end + 1)...].first { !Self.isBlank($0) } ?? "#") == "#" else {
                return "its value must end with the quote that it begins with"
            }
            index = last
            value = self.expand(body[..<end], of: name, quote: quote, known)
        } else {
            let comment = rest.indices.dropFirst().first { rest[$0] == "#" && Self.isBlank(rest[$0 - 1]) }
            rest = rest[..<(comment ?? rest.endIndex)].drop(while: Self.isBlank)
            while rest.last.map(Self.isBlank) == true { rest = rest.dropLast() }
            value = self.expand(rest, of: name, quote: nil, known)
        }
        guard let value else { return "write ${NAME} or ${NAME:-default}, or put the value in single quotes" }
        // Linux starts no program with a longer variable.
        guard value.utf8.count < 120_000 else { return "its value is too long" }
        self.variables[Self.string(name)] = value
        return nil
    }

    private static func position(of quote: Unicode.Scalar, in text: Text) -> Int? {
        var index = text.startIndex
        while index < text.endIndex {
            if text[index] == quote { return index }
            index += text[index] == "\\" && quote == "\"" ? 2 : 1
        }
        return nil
    }

    /// Single quotes keep their text. A `$` without braces is text too, since passwords have it.
    ///
    /// Nil if it has one of the shell's other forms, such as `${NAME:?message}`.
    private mutating func expand(_ text: Text, of variable: Text, quote: Unicode.Scalar?, _ known: [String: String])
        -> String?
    {
        guard quote != "'" else { return Self.string(text) }
        let escapes: [Unicode.Scalar: String] = ["n": "\n", "r": "\r", "t": "\t", "\"": "\"", "\\": "\\", "$": "$"]
        var rest = text
        var result = ""
        while let scalar = rest.popFirst() {
            if scalar == "\\", quote != nil, let escaped = rest.first.flatMap({ escapes[$0] }) {
                result += escaped
                rest = rest.dropFirst()
            } else if scalar == "$", rest.first == "{", let end = rest.prefix(1024).firstIndex(of: "}") {
                let parts = Self.string(rest[..<end].dropFirst())
                    .split(separator: ":-", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
                guard
                    parts.first?.unicodeScalars.allSatisfy({
                        Self.isInName($0) && ($0 != "-" || known[parts[0]] != nil)
                    }) == true,
                    !parts.dropFirst().joined().contains("${")
                else { return nil }
                let use = OuterUse(
                    name: parts.first ?? "", variable: Self.string(variable), hasDefault: parts.count == 2)
                if self.variables[use.name] == nil { self.outerUses.append(use) }
                let value = known[use.name] ?? ""
                result += value.isEmpty && parts.count == 2 ? parts[1] : value
                rest = rest[(end + 1)...]
            } else {
                result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    private static func string(_ text: Text) -> String { String(String.UnicodeScalarView(text)) }

    private static func isBlank(_ scalar: Unicode.Scalar) -> Bool { scalar == " " || scalar == "\t" }

    private static func isInName(_ scalar: Unicode.Scalar) -> Bool {
        scalar.isASCII
            && (scalar.properties.isAlphabetic || "0"..."9" ~= scalar || "_.-".unicodeScalars.contains(scalar))
    }
}
