/// The indexes in uv's settings. An `explicit` index serves only the packages that name it, and is left out.
struct IndexSettings {
    let defaults: [String]
    /// uv asks these before the default index.
    let further: [String]
    let links: [String]

    init(_ values: TOMLValues, table: String) {
        let entries = values.below(table + "index")
        let having: (String) -> [String?] = { flag in
            entries.filter { $0.keys.last == flag && $0.text == "true" }.map(\.keys.first)
        }
        let option: (String) -> [String] = { values.texts(table + "pip." + $0) + values.texts(table + $0) }
        let (explicit, marked) = (having("explicit"), having("default"))
        let urls = entries.filter { $0.keys.last == "url" && !explicit.contains($0.keys.first) }
        self.defaults = urls.filter { marked.contains($0.keys.first) }.map(\.text) + option("index-url")
        self.further = urls.filter { !marked.contains($0.keys.first) }.map(\.text) + option("extra-index-url")
        self.links = option("find-links")
    }

    /// Reads a `Pipfile` or a `pdm.toml`.
    init(foreign values: TOMLValues) {
        self.further = (values.below("source") + values.below("pypi")).filter { $0.keys.last == "url" }.map(\.text)
        (self.defaults, self.links) = ([], [])
    }
}
