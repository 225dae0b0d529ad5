internal import FoundationEssentials

/// Reads the names of packages and of their indexes from the files of pip, uv, npm, pnpm and Yarn.
enum PackageLists {
    /// The lines of a list, and of those that it includes, in pip's order. It reads each file once.
    ///
    /// Of a file with constraints it returns only the options.
    static func requirements(_ first: String, read: (String) -> String) -> [String] {
        var found: [String] = []
        var pending = [(file: first, line: "-r " + (first.split(separator: "/").last ?? ""), isConstraint: false)]
        var seen: Set<String> = []
        while let (file, line, isConstraint) = pending.popLast() {
            guard let option = Self.options(in: line).first(where: { ["-r", "-c"].contains($0.name) }) else {
                if !isConstraint || line.hasPrefix("-") { found.append(line) }
                continue
            }
            let path = String(URL(filePath: "/" + file + "/../" + option.value).standardized.path.dropFirst())
            guard seen.insert(path).inserted else { continue }
            let text = Self.lines(read(path)).joined(separator: "\n").replacing("\\\n", with: " ")
            pending += Self.lines(text).reversed().map { (path, $0, option.name == "-c") }
        }
        return found
    }

    /// The options of a list's line that name a file or an index, by their short names if they have one.
    ///
    /// pip ignores them after a requirement, and accepts the start of a long name.
    static func options(in line: String) -> [(name: String, value: String)] {
        let names = [
            "--requirement": "-r", "--constraint": "-c", "--index-url": "-i", "--pypi-url": "-i", "--find-links": "-f",
            "--extra-index-url": "--extra-index-url",
        ]
        var words = line.split(whereSeparator: \.isWhitespace).prefix { !$0.hasPrefix("#") }
        var found: [(name: String, value: String)] = []
        while line.hasPrefix("-"), let word = words.popFirst() {
            let isLong = word.hasPrefix("--")
            let given = isLong ? word.prefix { $0 != "=" } : word.prefix(2)
            let match = names.first { isLong ? given.count > 4 && $0.key.hasPrefix(given) : $0.value == given }
            guard let name = match?.value else { continue }
            let joined = word.dropFirst(given.count).trimmingPrefix("=")
            let value = joined.isEmpty ? words.popFirst() ?? "" : joined
            found.append((name, String(value.filter { !"\"'".contains($0) })))
        }
        return found
    }

    static func namesProject(_ line: String) -> Bool {
        let path = line.split(separator: " ").last?.prefix { $0 != "[" }
        return path == "." || path == "./"
    }

    /// Normalized. Nil for an option, a path, or a requirement that has its own URL.
    static func pythonName(in requirement: String) -> String? {
        let stem = requirement.prefix { $0 != ";" && $0 != "#" }
        let name = stem.prefix { $0.isLetter || $0.isNumber || "-_.".contains($0) }
        guard let first = name.first, first.isLetter || first.isNumber, !name.hasSuffix(".whl"),
            !stem.contains(where: { "@/".contains($0) })
        else { return nil }
        return name.lowercased().split { "-_.".contains($0) }.joined(separator: "-")
    }

    /// The entries of `packages` in a `pnpm-workspace.yaml`, as a block or on one line.
    static func pnpmPatterns(in text: String) -> [String] {
        let lines = Self.lines(text).drop { !$0.hasPrefix("packages:") }
        guard let first = lines.first else { return [] }
        var entries = [first.dropFirst("packages:".count)]
        for line in lines.dropFirst() where !line.isEmpty {
            guard line.hasPrefix("-") else { break }
            entries.append(line.dropFirst())
        }
        return entries.flatMap { (entry: Substring) -> [String] in
            entry.prefix { $0 != "#" }.split { " \t[],\"'".contains($0) }.map(String.init)
        }.filter { !$0.hasPrefix("!") }
    }

    /// An index's URL without the scheme, the credentials and a final slash. Its path may have an `@` too.
    static func address(of url: String) -> String {
        let rest = url.split(separator: "://").last ?? ""
        let authority = rest.prefix { $0 != "/" }
        // A password may have a slash that is not escaped.
        let isCut = !authority.contains("@") && authority.split(separator: ":").dropFirst().contains { Int($0) == nil }
        let start = (isCut ? rest : authority).lastIndex(of: "@").map(rest.index(after:)) ?? rest.startIndex
        return rest[start...].split(separator: "/").joined(separator: "/")
    }

    /// Without indentation and comments.
    static func lines(_ text: String) -> [String] {
        text.split(whereSeparator: \.isNewline).map { String($0.drop(while: \.isWhitespace)) }
            .filter { !$0.hasPrefix("#") && !$0.hasPrefix(";") }
    }
}
