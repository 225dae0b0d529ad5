internal import CGumbo
internal import Glibc

/// Parses HTML with libgumbo. Only the process of `HTMLPage.serve` may call it.
enum HTMLTree {
    enum Event {
        case start(String, attributes: [String: String])
        case end(String)
        case text([UInt8])
    }

    /// HTML takes all that follows their start tag for text, but XHTML may close them in that tag.
    private static let raw: Set = ["script", "style", "title", "iframe", "textarea"]

    /// Reports the nodes of a page in UTF-8. If `visit` returns false for a start, the whole element is left out.
    static func walk(_ html: [UInt8], visit: (Event) -> Bool) {
        var options = unsafe kGumboDefaultOptions
        // Each recorded error would copy the stack of open elements.
        unsafe options.max_errors = 0
        // The library does not check its allocations.
        unsafe options.allocator = { _, size in
            guard let memory = unsafe malloc(size) else { fatalError("out of memory") }
            return unsafe memory
        }
        // The tree points into the page, and both live until this closure returns.
        unsafe html.withUnsafeBytes { page in
            guard let start = unsafe page.baseAddress?.assumingMemoryBound(to: CChar.self),
                let output = unsafe gumbo_parse_with_options(&options, start, page.count)
            else { return }
            defer { unsafe gumbo_destroy_output(&options, output) }
            var pending: [(node: UnsafeMutablePointer<GumboNode>?, name: String)] = unsafe [(output.pointee.root, "")]
            while let next = unsafe pending.popLast() {
                guard let node = unsafe next.node?.pointee else {
                    _ = unsafe visit(.end(next.name))
                    continue
                }
                if let text = unsafe self.text(of: node) { _ = visit(.text(text)) }
                guard unsafe node.type == GUMBO_NODE_ELEMENT else { continue }
                let element = unsafe node.v.element
                let name = unsafe String(cString: gumbo_normalized_tagname(element.tag))
                let children = unsafe self.items(of: element.children, as: GumboNode.self)
                let tag = unsafe UnsafeRawBufferPointer(
                    start: element.original_tag.data, count: element.original_tag.length)
                if self.raw.contains(name), unsafe tag.suffix(2).elementsEqual("/>".utf8),
                    let rest = unsafe children.first.flatMap({ unsafe self.text(of: $0.pointee) })
                {
                    self.walk(rest, visit: visit)
                    continue
                }
                let pairs = unsafe self.items(of: element.attributes, as: GumboAttribute.self).map {
                    unsafe (String(cString: $0.pointee.name), String(cString: $0.pointee.value))
                }
                guard visit(.start(name, attributes: Dictionary(pairs) { first, _ in first })) else { continue }
                unsafe pending += [(nil, name)] + children.reversed().map { unsafe ($0, "") }
            }
        }
    }

    private static func text(of node: GumboNode) -> [UInt8]? {
        guard unsafe [GUMBO_NODE_TEXT, GUMBO_NODE_WHITESPACE, GUMBO_NODE_CDATA].contains(node.type) else { return nil }
        return unsafe Array(String(cString: node.v.text.text).utf8)
    }

    private static func items<Item>(of vector: GumboVector, as type: Item.Type) -> [UnsafeMutablePointer<Item>] {
        unsafe (0..<Int(vector.length)).compactMap { unsafe vector.data[$0]?.assumingMemoryBound(to: type) }
    }
}
