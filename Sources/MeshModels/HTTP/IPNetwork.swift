internal import Glibc

/// A block of IP addresses. IPv4 addresses are held in their IPv6 form, `::ffff:a.b.c.d`.
package struct IPNetwork: Sendable {
    package static let ipv4Prefix: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]
    package static let loopback = ["127.0.0.0/8", "::1"].compactMap(IPNetwork.init)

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

    package func contains(_ address: [UInt8]) -> Bool {
        (0..<self.bits).allSatisfy { (address[$0 / 8] ^ self.bytes[$0 / 8]) & (0x80 >> ($0 % 8)) == 0 }
    }
}
