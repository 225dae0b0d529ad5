internal import Glibc

/// A block of IP addresses. IPv4 addresses are held in their IPv6 form, `::ffff:a.b.c.d`.
package struct IPNetwork: Sendable {
    package static let ipv4Prefix: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]
    package static let loopback = ["127.0.0.0/8", "::1"].compactMap(IPNetwork.init)
    /// All public addresses lie in these, and outside `special` (the special-purpose registries of IANA).
    private static let unicast = ["0.0.0.0/0", "2000::/3"].compactMap(IPNetwork.init)
    private static let special = [
        "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",
        "192.0.2.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3",
        "2001::/23", "2001:db8::/32", "2002::/16",
    ].compactMap(IPNetwork.init)
    /// NAT64: the last four bytes are the IPv4 address that is reached.
    private static let translated = IPNetwork("64:ff9b::/96")

    package let bytes: [UInt8]
    private let bits: Int

    /// An address, alone or with a prefix length.
    package init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        let isIPv6 = text.contains(":")
        let width = isIPv6 ? 128 : 32
        var bytes = [UInt8](repeating: 0, count: width / 8)
        // The buffer has the size of an address of this family.
        guard parts.count <= 2, unsafe inet_pton(isIPv6 ? AF_INET6 : AF_INET, String(parts[0]), &bytes) == 1,
            let bits = parts.count == 2 ? Int(parts[1]) : width, (0...width).contains(bits)
        else { return nil }
        self.bytes = isIPv6 ? bytes : Self.ipv4Prefix + bytes
        self.bits = bits + 128 - width
    }

    /// Whether its address belongs to the public internet.
    package var isPublic: Bool {
        var bytes = self.bytes
        if Self.translated?.contains(bytes) == true { bytes = IPNetwork.ipv4Prefix + bytes.suffix(4) }
        return Self.unicast.contains { $0.contains(bytes) } && !Self.special.contains { $0.contains(bytes) }
    }

    package func contains(_ address: [UInt8]) -> Bool {
        (0..<self.bits).allSatisfy { (address[$0 / 8] ^ self.bytes[$0 / 8]) & (0x80 >> ($0 % 8)) == 0 }
    }
}
