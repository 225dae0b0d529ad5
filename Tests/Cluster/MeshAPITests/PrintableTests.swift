import MeshAPI
import Testing

@Suite struct PrintableTests {
    @Test("text keeps its lines, tabs and joiners, and loses what controls a terminal")
    func text() {
        let harmless = "Zoë\t東京\n👩\u{200D}💻"
        #expect(printableText(harmless) == harmless)
        #expect(printableText("é\r\n\u{1B}[2J\u{9B}\u{202E}\u{2066}🙂") == "é\n?[2J???🙂")
    }

    @Test("the shortcuts agree with Unicode's categories", arguments: [0..<0x300, 0x2000..<0x2100] as [Range<UInt32>])
    func categories(values: Range<UInt32>) {
        for scalar in values.compactMap({ Unicode.Scalar($0) }) where !"\t\n\r".unicodeScalars.contains(scalar) {
            let (text, category) = (String(scalar), scalar.properties.generalCategory)
            let reorders = 0x202A...0x202E ~= scalar.value || 0x2066...0x2069 ~= scalar.value
            let isHidden = [.control, .format, .lineSeparator, .paragraphSeparator].contains(category)
            #expect(printableText(text) == (category == .control || reorders ? "?" : text))
            #expect(printable(text) == (isHidden ? "?" : text))
        }
    }
}
