import Testing

@testable import meshnode

struct PackageFilesTests {
    @Test("a member of a uv workspace is deployed if only an extra needs it")
    func extra() throws {
        let lock = """
            [manifest]
            members = ["app", "lib", "plugin", "other"]

            [[package]]
            name = "app"
            source = { editable = "app" }
            dependencies = [{ name = "lib", extra = ["fast"] }]

            [[package]]
            name = "lib"
            source = { editable = "lib" }

            [package.optional-dependencies]
            fast = [{ name = "plugin" }]
            slow = [{ name = "other" }]

            [[package]]
            name = "other"
            source = { editable = "other" }

            [[package]]
            name = "plugin"
            source = { editable = "plugin" }
            """
        let workspace = try #require(UvWorkspace(root: "/", member: "app", lock: Array(lock.utf8)))
        #expect(["lib/a.py", "plugin/a.py", "other/a.py"].map(workspace.needs) == [true, true, false])
    }

    @Test("a string of several lines may end in a quote")
    func quote() { #expect(TOMLValues("a = ['''b'''', 'c']").texts("a") == ["b'", "c"]) }

    @Test("lists that include each other are read once")
    func includes() {
        let text = (0..<20).map { "-r \($0).txt\n" }.joined() + "httpx"
        #expect(PackageLists.requirements("0.txt") { _ in text } == Array(repeating: "httpx", count: 20))
    }

    @Test(
        "an index's address lacks the credentials, and keeps its whole path",
        arguments: ["", "token@", "me:pass@word@"], ["example.com/simple", "example.com:8443/feed@Local/npm"])
    func address(credentials: String, address: String) {
        #expect(PackageLists.address(of: "https://\(credentials)\(address)/") == address)
    }

    @Test("a password with a slash is not shown")
    func password() { #expect(PackageLists.address(of: "https://me:a/b@example.com/c") == "example.com/c") }
}
