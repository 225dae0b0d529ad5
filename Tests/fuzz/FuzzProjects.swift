import FoundationEssentials
import Glibc
import MeshAPI
import MeshDocuments
import MeshServing

@testable import MeshModels

/// The files of a project that is deployed, and the schemas of its tools.
@Sendable func fuzzProjects(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 8
    let rest = input.rest()
    switch kind {
    case 0, 1: toml(rest)
    case 2: printedTOML(rest)
    case 3: lists(String(decoding: rest, as: UTF8.self))
    case 4, 5:
        do { try manifest(rest, lock: kind == 4 ? "package-lock.json" : NodeManifest.pnpmLock) } catch {
            fatalError("a manifest cannot be written or read again: \(error)")
        }
    case 6: _ = try? ServingDefinitions.workerSettings(in: rest, beside: ["include", "exclude", "variables"])
    default: strictSchema(rest)
    }
}

private func toml(_ bytes: [UInt8]) {
    let values = TOMLValues(String(decoding: bytes, as: UTF8.self))
    require(values.all.count <= bytes.count && values.all.allSatisfy { $0.keys.count < 32 }, "too many values or keys")
    _ = IndexSettings(values, table: "tool.uv.")
    guard let workspace = UvWorkspace(root: "/", member: "a", lock: bytes) else { return }
    require(["uv.lock", "a", "a/pyproject.toml"].allSatisfy(workspace.needs), "a workspace lacks its own files")
    _ = workspace.needs("b/c")
}

/// JSON is printed as TOML, with a header for each table as in uv's locks, and must come back with the same keys.
private func printedTOML(_ bytes: [UInt8]) {
    guard let top = (try? JSON.decode(JSONValue.self, from: bytes))?.object else { return }
    var expected: [[String]] = []
    // `TOMLValues` keeps escapes as they are written.
    func escaped(_ text: String) -> String {
        String(decoding: JSONValue.string(text).json.utf8.dropFirst().dropLast(), as: UTF8.self)
    }
    func inline(_ value: JSONValue, at keys: [String]) -> String {
        if let array = value.array {
            return "[ # ]\n" + array.enumerated().map { inline($1, at: keys + ["\($0)"]) + ",\n" }.joined() + "]"
        }
        if let object = value.object {
            let pairs = object.map { "\"\(escaped($0.key))\" = " + inline($0.value, at: keys + [escaped($0.key)]) }
            return "{" + pairs.joined(separator: ", ") + "}"
        }
        guard let text = value.string else {
            expected.append(keys + [value.json])
            return value.json
        }
        let isLong = text.utf8.last == 0x0A
        expected.append(keys + [escaped(text) + (isLong ? "\"" : "")])
        return isLong ? "\"\"\"\(escaped(text))\"\"\"\"" : "\"\(escaped(text))\""
    }
    func table(_ object: JSONObject, header: [String], at keys: [String]) -> String {
        var (pairs, tables) = ("", "")
        for (name, value) in object {
            let (key, inner) = (escaped(name), header + ["\"\(escaped(name))\""])
            let title = inner.joined(separator: ".")
            if let object = value.object {
                tables += "[\(title)]\n" + table(object, header: inner, at: keys + [key])
            } else if let array = value.array, !array.isEmpty, array.allSatisfy({ $0.object != nil }) {
                for (index, element) in array.enumerated() {
                    tables +=
                        "[[\(title)]]\n" + table(element.object ?? [:], header: inner, at: keys + [key, "\(index)"])
                }
            } else {
                pairs += "\"\(key)\" = \(inline(value, at: keys + [key]))\n"
            }
        }
        return pairs + tables
    }
    guard JSONValue.object(top).depth < 30 else { return }
    let text = table(top, header: [], at: [])
    require(Set(TOMLValues(text).all.map { $0.keys + [$0.text] }) == Set(expected), "other values are read in \(text)")
}

private func lists(_ text: String) {
    // Each of these files has the same text, so they may include each other.
    let files = ["requirements.txt", "a", "b", "c/d"]
    let lines = PackageLists.requirements(files[0]) { files.contains($0) ? text : "" }
    require(lines.count <= files.count * PackageLists.lines(text).count, "a file was read twice")
    for name in lines.compactMap(PackageLists.pythonName) where name.allSatisfy(\.isASCII) {
        require(PackageLists.pythonName(in: name) == name, "\(name) is not normalized")
    }
    _ = lines.map(PackageLists.namesProject)
    _ = lines.flatMap(PackageLists.options)
    _ = PackageLists.pnpmPatterns(in: text)
    for settings in [RegistrySettings(npmrc: text), RegistrySettings(yarnrc: text), RegistrySettings(yaml: text)] {
        _ = settings?.urls.values.map { PackageLists.address(of: RegistrySettings.expand($0, with: ["A": "b"])) }
    }
    guard !text.utf8.contains("://".utf8) else { return }
    for credentials in ["", "me:password@"] {
        let address = PackageLists.address(of: "https://\(credentials)example.com/a\(text)")
        require(address.utf8.starts(with: "example.com/a".utf8), "an index came back as \(address)")
    }
}

private let directory = "/tmp/meshfuzz-\(getpid())"

/// The first line is `package.json`, and the rest is its lock. The nodes must not ask a registry for the SDK.
private func manifest(_ bytes: [UInt8], lock: String) throws {
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    let first = bytes.prefix { $0 != 0x0A }
    try Data(first).write(to: URL(filePath: directory + "/package.json"))
    try Data(bytes.dropFirst(first.count)).write(to: URL(filePath: directory + "/" + lock))
    guard let read = try? NodeManifest(in: directory) else { return }
    let changed = (read.withCompiler ?? read).withoutVersion
    require(!changed.wanted.contains { $0.name == "meshnode" }, "the SDK is still wanted")
    require(changed.npmLock?["packages"]?["node_modules/meshnode"] == nil, "the SDK is still locked")
    require(Set(read.wanted.map(\.name)).isSubset(of: changed.wanted.map(\.name)), "a package is lost")
    try changed.write()
    let again = try NodeManifest(in: directory)
    require(again?.fields == changed.fields && again?.npmLock == changed.npmLock, "a manifest came back as another")
}

private func strictSchema(_ bytes: [UInt8]) {
    guard let json = try? JSON.decode(JSONValue.self, from: bytes) else { return }
    for rules in [StrictSchema.Rules.anthropic, .openAI] {
        guard let fitted = try? StrictSchema(rules: rules, root: json).fitted() else { continue }
        let refused = rules.refused.union([
            "oneOf", "allOf", "not", "if", "nullable", "prefixItems", "patternProperties",
        ])
        var pending = [fitted]
        while let schema = pending.popLast() {
            require(
                schema.object.map { refused.isDisjoint(with: $0.keys) } == true, "a provider refuses \(schema.json)")
            pending += ["properties", "$defs", "definitions"].flatMap { schema[$0]?.object?.values ?? [] }
            pending += (schema["anyOf"]?.array ?? []) + [schema["items"]].compactMap(\.self)
        }
    }
}
