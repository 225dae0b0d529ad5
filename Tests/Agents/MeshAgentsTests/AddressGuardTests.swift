import MeshAPI
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// These tests only classify text; none of them connects anywhere.
@Suite struct AddressGuardTests {
    @Test(
        "private, link-local and reserved addresses are refused, in any IPv6 wrapping",
        arguments: [
            "0.0.0.0", "10.1.2.3", "100.64.0.1", "127.0.0.1", "127.9.9.9", "169.254.1.1", "172.16.0.1",
            "172.31.255.255",
            "192.168.0.1", "224.0.0.1", "255.255.255.255", "::", "::1", "fe80::1", "fe80::1%eth0", "fd00::1", "ff02::1",
            "::ffff:10.0.0.1", "::10.0.0.1", "64:ff9b::a00:1", "2002:a00:1::1", "not an address",
        ])
    func refused(address: String) { #expect(!AddressGuard().allows(address, of: "host")) }

    @Test(
        "their public neighbors are allowed",
        arguments: [
            "11.0.0.1", "100.128.0.1", "172.15.255.255", "172.32.0.1", "2600::1", "::ffff:11.0.0.1", "64:ff9b::b00:1",
        ])
    func allowed(address: String) { #expect(AddressGuard().allows(address, of: "host")) }

    @Test("an exception covers only its name or its block")
    func exceptions() {
        let addresses = AddressGuard(allowing: ["Wiki.Internal", "10.1.0.0/16"], loopback: true)
        #expect(
            addresses.allows("192.168.0.1", of: "wiki.internal")
                && !addresses.allows("192.168.0.1", of: "a.wiki.internal"))
        #expect(addresses.allows("10.1.255.1", of: "host") && !addresses.allows("10.2.0.1", of: "host"))
        #expect(addresses.allows("::1", of: "host") && !addresses.allows("169.254.1.1", of: "host"))
    }

    @Test("a URL has one plain host, and no credentials")
    func urls() throws {
        #expect(
            try AddressGuard.parse("HTTP://Host.Test:81/a%20b?c=d#e") == ("http://host.test:81/a%20b?c=d", "host.test"))
        #expect(try AddressGuard.parse("http://[::1]/").host == "::1")
        for url in ["file:///etc/hosts", "http+unix://%2Ftmp%2Fs/", "http://a@b/", "http://a%2eb/", "http:///a", "b"] {
            #expect(throws: AgentError.self, "\(url)") { try AddressGuard.parse(url) }
        }
    }
}
