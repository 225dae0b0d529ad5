import MeshSupport
import Testing

@Suite struct PercentEncodingTests {
    @Test("only unreserved bytes stand for themselves")
    func roundTrip() {
        #expect(percentEncoded("a~-._/ é\n%") == "a~-._%2F%20%C3%A9%0A%25")
        #expect(percentDecoded("a~-._%2f%20%C3%A9%0A%25") == "a~-._/ é\n%")
    }

    @Test("a bad escape is refused", arguments: ["%", "%4", "%+4", "%4g", "%FF"])
    func malformed(text: String) { #expect(percentDecoded(text) == nil) }
}
