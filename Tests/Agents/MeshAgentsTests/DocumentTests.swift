import MeshAPI
import MeshCore
import Testing

@testable import MeshAgents
@testable import MeshKnowledge

@Suite struct DocumentTests {
    @Test(
        "a page becomes its visible text",
        arguments: [
            ("<p>Espa&ntilde;a: 5&nbsp;&euro; &#8364; &#x20AC; &#128;</p>", "España: 5 € € € €"),
            ("R&D, AT&T &copy 2020 &unknown; a < b &", "R&D, AT&T © 2020 &unknown; a < b &"),
            ("<SCRIPT>if (a<b) x('<p>')</SCRIPT><!-- a > b --><a title='a > b' href=x>in<b>line</b></a>", "inline"),
            ("<title>T</title><h1>H</h1>one<br>two\n three<svg/> 10<sup>2</sup>", "T\n\nH\n\none\ntwo three 10^2"),
            ("<ol><li><p>a</p><li>b<ul><li>c</ul></ol>", "1. a\n\n2. b\n\n- c"),
            ("<table><tr><th>a<th>b<th>c<tr><td><p>1</p><td><td><p>3</p></table>x", "a | b | c\n1 | | 3\n\nx"),
            ("<pre>a\n  b</pre><p", "a\n  b"),
            ("<div hidden id='S:0'>a</div><div role=tabpanel hidden>b</div><div hidden>c</div>", "a\nb"),
            ("<table><tr><td>1<td style='visibility: hidden'>2<td>3</table>", "1 | | 3"),
            ("1<center>2</center>3<b style='visibility:hidden'>4</b>", "1\n\n2\n\n3"),
        ])
    func html(page: String, text: String) { #expect(HTMLText.of(Array(page.utf8)) == text) }

    @Test("text is decoded as Windows and Unix save it")
    func encodings() throws {
        let text = "Größe: 5 € “net”"
        let windows = Array("Gr".utf8) + [0xF6, 0xDF] + Array("e: 5 ".utf8) + [0x80, 0x20, 0x93] + "net".utf8 + [0x94]
        let little = text.utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        let big = text.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
        let western = try TextEncoding(named: "ISO-8859-1")
        for bytes in [[0xEF, 0xBB, 0xBF] + text.utf8, windows, [0xFF, 0xFE] + little, [0xFE, 0xFF] + big] {
            #expect(try TextEncoding.decode(bytes, as: western) == text)
        }
        #expect(try TextEncoding.decode(Array("aß".utf8.dropLast()), isWhole: false) == "a")
        #expect("a\r\n\r\nb\rc\n".withLineFeeds == "a\n\nb\nc\n")
    }

    @Test("binary data and unknown encodings are refused, and a declared one is obeyed")
    func refusals() throws {
        #expect(throws: MeshError.self) { try TextEncoding.decode([0x61, 0, 0x62, 0]) }
        #expect(throws: MeshError.self) { try TextEncoding.decode(Array(0xE0...0xFF)) }
        let page = Array(#"<meta charset="ISO-8859-2">"#.utf8) + [0xB3]
        #expect(try TextEncoding.decode(page, as: HTMLPage.encoding(of: page)).last == "ł")
        #expect(throws: MeshError.self) { try TextEncoding(named: "no-such-encoding") }
        #expect(throws: MeshError.self) { try TextEncoding.decode([0x81, 0x20], as: TextEncoding(named: "gbk")) }
    }

    @Test(
        "each passage of a table has the header and whole rows",
        arguments: [
            ("a,b\n1,one one one\n2,two two two\n3,x\n", ["a,b\n1,one one one", "a,b\n2,two two two\n3,x"]),
            ("sep=;\nPrices;;\n;;\na;b;c\n1,5;2,5;3\n", ["Prices;;", "a;b;c\n1,5;2,5;3"]),
            ("a\tb\n5\" disk\tx\n1\t\"y\n\"\"z\"\"\nw\"", ["a\tb\n5\" disk\tx", "a\tb\n1\t\"y\n\"\"z\"\"\nw\""]),
            (",n\nfirst,1\nsecond,2\nthird,3", [",n\nfirst,1\nsecond,2", ",n\nthird,3"]),
            ("a,b\n1,aaaa bbbb cccc dddd eeee", ["a,b\n1,aaaa bbbb cccc", "a,b\ndddd eeee"]),
            ("a,b\n", ["a,b"]), ("", []),
        ])
    func tables(text: String, passages: [String]) { #expect(CSVTable(text).passages(Chunker(size: 24)) == passages) }
}
