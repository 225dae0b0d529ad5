import Dispatch
import Glibc
import Testing

/// Where the tests begin. Without this file SwiftPM looks for cases of XCTest in an index, which takes long to make.
@main struct Main {
    // Not `async`: the optimizer calls what starts such a `main` the same here and in `meshnode`, which is linked with the
    // tests, and the linker keeps one of the two.
    static func main() {
        guard !CommandLine.arguments.contains("--dump-tests-json") else {
            self.fail("to list or select tests, give `swift test` --disable-xctest and --enable-swift-testing")
        }
        if CommandLine.arguments.count == 1 { self.runScript() }
        Task { await Testing.__swiftPMEntryPoint() as Never }
        dispatchMain()
    }

    /// A plain `swift test` passes no arguments. The script starts this program again, with the settings that the tests need.
    private static func runScript() -> Never {
        let script = #filePath.dropLast("Tests/XCTMain.swift".count) + "scripts/lib/unit-tests"
        execv(String(script), [strdup(String(script)), strdup(CommandLine.arguments[0]), nil])
        self.fail("cannot run \(script): \(String(cString: strerror(errno)))")
    }

    private static func fail(_ message: String) -> Never {
        print("error: \(message)")
        exit(2)
    }
}
