import Testing

@testable import MeshChannels

struct VisibleTextTests {
    @Test(
        "what a page hides is removed",
        arguments: [
            "a <!-- SECRET --> b", "a\n\n<!-- SECRET\n\n```\nSECRET\n```\n-->\nb", "a\n\n<!-- SECRET", "a <?SECRET?> b",
            "a <![CDATA[ > SECRET ]]>", "a <img alt=\"> SECRET\" src=x> b", "a <SECRET words here> b",
            "a <SCRIPT>SECRET</script> b", "a\n\n[//]: # (SECRET)", "a\n\n[SECRET]: <>", "a\n\n> [x]: #\n \"SECRET\"",
            "a ![SECRET](x.png)", "a [b](http://x \"SECRET\")", "a [b](<SECRET words>)", "a\n\n[^1]: SECRET",
            "a\n```python SECRET\nx\n```", "a\n\n<div>\n```\n<!-- SECRET -->\n```", "a \\`<!-- SECRET -->`",
            "a `b\nc` <!-- SECRET --> `d`", "a\n\n- ```\n  x\n  ```\n  <!-- SECRET -->",
            "a | b\n-|-\n`b | <!-- SECRET --> c`",
            "a\n\n<!-- x --> `<!-- SECRET -->`", "a\n\n[//]: <> (SECRET)", "a ![SECRET][x]\n\n[x]: u",
            "a ![a [b](c) SECRET](x.png)",
            "a ![a `]` SECRET](x.png)", "a [](SECRET-words)", "a\n\n[SECRET\nmore]: #",
            "a [b][SECRET in a sentence of many words]\n\n[SECRET in a sentence of many words]: u",
            "a\n\n<div>\n>\n```\n<!-- SECRET -->\n```", "a\n\n<!-- x --> \\<!-- SECRET -->",
            "a\n\n<!-- x --> <!-- SECRET",
            "a <nostyle>SECRET", "a\n\n- b\n\n    <!-- SECRET -->", "a\r\n\r\n<!--\r\nSECRET\r\n-->",
        ])
    func hidden(markdown: String) {
        #expect(!VisibleText.of(markdown).contains("SECRET"))
        #expect(VisibleText.of(markdown).hasPrefix("a"))
    }

    @Test(
        "an accent or a similar character does not change what is markup",
        arguments: [
            "\u{1FEF}\u{1FEF}\u{1FEF}\n<!-- SECRET -->", "```\u{301}\n```\n<!-- SECRET -->",
            "``` `\u{301}\n<!-- SECRET -->", "[\u{301}SECRET]: #", "[a](<b\tSECRET>)",
        ])
    func accents(markdown: String) { #expect(!VisibleText.of(markdown).contains("SECRET")) }

    @Test(
        "markup that a page takes for text does not swallow the start of other markup",
        arguments: [
            "a ](b<!--) SECRET -->", "![<!--](b) SECRET -->", "a ](`) `<!-- SECRET -->`",
            "a <b c=\"\n\n<!-- \"> SECRET -->", "a <!--\n\n```\n-->\n```\n<!-- SECRET -->",
        ])
    func overlapping(markdown: String) { #expect(!VisibleText.of(markdown).contains("SECRET")) }

    @Test("a template's comment may have code and tags")
    func template() {
        #expect(VisibleText.of("<!-- `a` <title>\n```\n-->\n`<b>`\n```\n<c>\n```") == "\n`<b>`\n```\n<c>\n```")
        #expect(VisibleText.of("Steps <!-- run `doctor` -->\nI call `Vec<T>`") == "Steps \nI call `Vec<T>`")
    }

    @Test("a title has one line")
    func title() { #expect(VisibleText.ofTitle("a\r\nb\rc\u{2028}d") == "a b c d") }

    @Test(
        "what a page shows is kept",
        arguments: [
            "`A | B` and `Vec<T>`", "vec![1, 2] fails, see [the log](u)", "Log:\n[ERROR]: timeout", "a[i][j]",
            "> ```\n> x\n> ```\n\n```\n<b>\n```", "It fails:\n\n    File <stdin>, in <module>\n    <b>\n\nWhy?",
            "if a < b && c > d", "see <https://example.com/a> and [b](https://example.com/b_(c))",
            "the tag `<!-- x -->` and ``a ` <b>``", "```html\n<!-- x -->\n<b>y</b>\n```\nz", "[ ]: not a link at all",
            "1. Run:\n   ```sh\n   cat <file> <!-- x -->\n   ```\n2. Done", "an arrow <!-- that stays open",
            "می\u{200C}خواهم ❤\u{FE0F}", "see [x]\n\n[x]: https://example.com\n",
        ])
    func shown(markdown: String) { #expect(VisibleText.of(markdown) == markdown) }

    @Test("a tag that may hide the rest leaves a note")
    func unclosed() { #expect(VisibleText.of("a List<Object> b").hasPrefix("a List[The rest is left out")) }

    @Test("repeated marks take no quadratic time", .timeLimit(.minutes(1)), arguments: ["![", "<pre>\n", "<!--", "]["])
    func repeated(mark: String) {
        #expect(VisibleText.of("a\n" + String(repeating: mark, count: 10_000) + "\n\n](</pre>").hasPrefix("a"))
    }

    @Test("nested marks take no quadratic time", .timeLimit(.minutes(1)), arguments: [("![", "]"), ("[\n", "]:")])
    func nested(open: String, close: String) {
        let markdown = String(repeating: open, count: 20_000) + "`" + String(repeating: close, count: 20_000) + " b c"
        #expect(VisibleText.of(markdown).hasSuffix(" b c"))
    }

    @Test("characters without a shape are removed")
    func invisible() { #expect(VisibleText.of("a\u{E0053}\u{E0045}\u{200B}\u{202E}\u{200D}b") == "ab") }

    @Test("any mix of markup is read to its end, and gains little", arguments: 0..<200 as Range<UInt64>)
    func random(seed: UInt64) {
        let pieces = [
            "<", "!", "--", ">", "[", "]", "(", ")", ":", "`", "```", "\n", " ", "\\", "\"", "a", "é", "^", "pre", "- ",
        ]
        var state = seed
        let markdown = (0..<60).map { _ in
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return pieces[Int(state >> 33) % pieces.count]
        }.joined()
        #expect(VisibleText.of(markdown).utf8.count <= 3 * markdown.utf8.count)
    }
}

struct QuietTextTests {
    private let quiet = QuietText(participants: ["ann"])

    @Test(
        "a mention, an image or a tag is broken",
        arguments: [
            ("cc @bob", "@b"), ("@ann/team", "@a"), ("(@Anna)", "@A"), ("&#64;bob", "&#"), ("![x](http://a/b)", "!["),
            ("<img src=x>", "<i"), ("<!-- x", "<!"), ("  ```\nx\n```\n@bob", "@b"), ("<div>\n```\nx\n```\n@bob", "@b"),
            ("```\u{301}\n```\n@bob", "@b"), ("\u{1FEF}\u{1FEF}\u{1FEF}\n@bob", "@b"),
        ])
    func broken(markdown: String, active: String) {
        #expect(!self.quiet.of(markdown).utf8.contains(active.utf8))
        #expect(self.quiet.of(markdown).replacing("\u{200B}", with: "") == markdown)
    }

    @Test(
        "the ticket's people, addresses and blocks of code stay as they are",
        arguments: ["Thanks, @Ann.", "bob@example.com", "```python\n@pytest.fixture\n```", "<https://example.com>"])
    func kept(markdown: String) { #expect(self.quiet.of(markdown) == markdown) }

    @Test("a long answer is cut, and its block of code is closed")
    func long() {
        let text = self.quiet.of("```\n" + String(repeating: "x", count: 70_000))
        #expect(text.count < 61_000 && text.contains("x\n```\n"))
    }

    @Test("a cut does not turn a participant into another person")
    func cutMention() { #expect(!self.quiet.of(String(repeating: " ", count: 59_997) + "@ann").contains("@an")) }

    @Test("a long fence does not double the answer's length")
    func longFence() { #expect(self.quiet.of(String(repeating: "`", count: 50_000)).count < 61_000) }

    @Test("an argument cannot leave its block, or hide a character")
    func verbatim() { #expect(QuietText.verbatim("```\n\u{202E}") == "````\n```\n\\u{202e}\n````") }
}
