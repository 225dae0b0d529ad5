import MeshModels
import Testing

@Suite struct NetworkSettingsTests {
    private let settings = NetworkSettings(environment: [
        "HTTPS_PROXY": "http://ann:p%40ss@secure:3128/", "http_proxy": "plain:8080", "HTTP_PROXY": "other:1",
        "NO_PROXY": ".corp.test, *.lab.test,Wiki.test,10.0.0.0/8,db.test:6333,[fd00::1]:80,fd00::2",
    ])

    @Test(arguments: [
        "http://localhost:11434", "https://127.0.0.2/", "http://[::1]:1/", "https://corp.test",
        "https://a.b.corp.test.",
        "http://x.lab.test", "https://WIKI.test:8443", "http://10.1.2.3", "http://db.test:6333", "http://[fd00::1]",
        "https://[fd00::2]",
    ])
    func loopbackAndListedHostsAreDirect(url: String) { #expect(self.settings.proxy(for: url) == nil) }

    @Test(arguments: [
        ("https://notcorp.test", "secure"), ("http://db.test", "plain"), ("http://11.0.0.1", "plain"),
        ("HTTPS://[fd00::1]", "secure"), ("https://localhost.test", "secure"),
    ])
    func othersTakeTheProxyOfTheirScheme(url: String, proxy: String) {
        #expect(self.settings.proxy(for: url)?.server?.host == proxy)
    }

    @Test(arguments: [(String?.none, false, true), ("", true, true), ("*", false, false)])
    func noProxyMayBeUnsetEmptyOrEverything(value: String?, loopback: Bool, outside: Bool) {
        var environment = ["HTTP_PROXY": "proxy:1"]
        environment["NO_PROXY"] = value
        let settings = NetworkSettings(environment: environment)
        #expect((settings.proxy(for: "http://127.0.0.1") != nil) == loopback)
        #expect((settings.proxy(for: "http://api.test") != nil) == outside)
    }

    @Test func anUnusableProxyIsReportedAndNotBypassed() throws {
        let settings = NetworkSettings(environment: ["HTTPS_PROXY": "socks5://a:secret@b", "SSL_CERT_FILE": "/missing"])
        #expect(try #require(settings.proxy(for: "https://api.test")).server == nil)
        #expect(settings.warnings.count == 2 && !settings.warnings.joined().contains("secret"))
    }
}
