internal import MeshDaemon

/// The indexes from which a node installs a list of requirements, whether it has pip or uv.
///
/// The installer's `_indexes.py` makes the tools use them, or fails.
struct PythonIndexes {
    private let variables: [String: String]
    /// These take precedence over the node's default index, or replace it.
    private var preferred: [String]
    /// pip takes the highest version among these and the default index.
    private var equal: [String]
    private let hasHashes: Bool
    private let hasNoIndex: Bool
    private let hasExtraIndex: Bool

    /// - Parameter locked: the sources of a lock's tool.
    init(settings: IndexSettings, lines: [String], variables: [String: String], locked: [String]) {
        func given(_ names: String...) -> [String] {
            names.flatMap { variables[$0]?.split { $0.isWhitespace || $0 == "," } ?? [] }.map(String.init)
        }
        let options = lines.flatMap(PackageLists.options)
        // For pip, each `--index-url` replaces all earlier indexes.
        let current = options[(options.lastIndex { $0.name == "-i" } ?? 0)...]
        let listed = current.filter { $0.name == "-i" }.map(\.value)
        // The nodes may have a mirror of PyPI, so the installer skips it in a file.
        let filed = (listed + settings.defaults).filter { PackageLists.address(of: $0) != "pypi.org/simple" }
        let defaults = given("UV_DEFAULT_INDEX", "UV_INDEX_URL") + filed + given("PIP_INDEX_URL")
        self.variables = variables
        self.preferred = given("UV_INDEX", "UV_EXTRA_INDEX_URL") + settings.further + locked
        self.preferred += defaults.prefix(1)
        self.equal = given("PIP_EXTRA_INDEX_URL", "PIP_FIND_LINKS", "UV_FIND_LINKS") + settings.links
        self.equal += current.filter { $0.name == "--extra-index-url" }.map(\.value)
        self.equal += options.filter { $0.name == "-f" }.map(\.value)
        let words = lines.flatMap { $0.split(whereSeparator: \.isWhitespace).prefix { !$0.hasPrefix("#") } }
        self.hasHashes = words.contains { $0.hasPrefix("--hash") }
        self.hasNoIndex = words.contains("--no-index")
        self.hasExtraIndex =
            !given("PIP_EXTRA_INDEX_URL").isEmpty || current.contains { $0.name == "--extra-index-url" }
    }

    /// Whether pip would take a package from whichever of several indexes has the highest version.
    var areRivals: Bool { self.hasExtraIndex && !self.hasHashes && !self.hasNoIndex }

    /// The indexes of these settings whose packages a node could take from another index.
    func unused(of named: IndexSettings) -> [String] {
        let address: (String) -> String = {
            PackageLists.address(of: RegistrySettings.expand($0, with: self.variables))
        }
        let all = Set((self.preferred + self.equal).map(address))
        let safe = self.hasHashes || self.hasNoIndex ? all : Set(self.preferred.map(address))
        return (named.defaults + named.further).filter { !safe.contains(address($0)) }
            + named.links.filter { !all.contains(address($0)) }
    }
}
