internal import FoundationEssentials

/// Reads the names of packages and of their indexes from the files of pip, uv, npm, pnpm and Yarn.
enum PackageLists {
    /// The lines of a list, and of those that it includes, in any order. It reads each file once.
    static func requirements(_ first: String, read: (String) -> String) -> [String] {
        var found: [String] = []
        var pending = [first]
        var seen: Set = [first]
        while let file = pending.popLast() {
            for line in Self.lines(read(file)) {
                let words = line.split { " \t=".contains($0) }
                guard words.count > 1, ["-r", "--requirement"].contains(words[0]) else {
                    found.append(line)
                    continue
                }
                let included = String(URL(filePath: "/" + file + "/../" + words[1]).standardized.path.dropFirst())
                if seen.insert(included).inserted { pending.append(included) }
            }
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

    /// An `explicit` index serves only the packages that name it.
    static func indexes(in values: TOMLValues, table: String) -> [String] {
        let entries = values.below(table + "index")
        let explicit = entries.filter { $0.keys.last == "explicit" && $0.text == "true" }.map(\.keys.first)
        let options = ["index-url", "extra-index-url", "find-links"].flatMap { [table + $0, table + "pip." + $0] }
        return entries.filter { $0.keys.last == "url" && !explicit.contains($0.keys.first) }.map(\.text)
            + options.flatMap(values.texts)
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

    /// The URLs in an `.npmrc` or a `.yarnrc` from which one of the packages could come.
    static func registries(in text: String, for names: [String]) -> [String] {
        Self.lines(text).filter { line in
            let scope = line.trimmingPrefix("\"").prefix { $0 != ":" }
            let applies = !scope.hasPrefix("@") || names.contains { $0.hasPrefix(scope + "/") }
            return applies && line.contains("://") && line.lowercased().contains("registry")
        }.compactMap { $0.split { " \t=\"'".contains($0) }.first { $0.contains("://") }.map(String.init) }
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
