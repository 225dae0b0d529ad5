extension NodeAPI {
    /// The fix for a refusal that does not come from a node.
    package static func hint(forStatusOfProxy status: UInt) -> String? {
        switch status {
        case 413: "a proxy limits the size of a request; in nginx, raise client_max_body_size"
        case 502...504: "the proxy there gets no answer from its node; check that the node is running"
        default: nil
        }
    }
}
