internal import MeshAPI

// The report for CI servers and for spreadsheets.
extension EvalReport {
    /// Has only the first subject, since the failures of what it is compared with must not fail a build.
    var junit: String {
        let summary = self.summaries[0]
        let counts =
            #"tests="\#(self.cases.count)" failures="\#(summary.failed)" errors="0" skipped="\#(summary.skipped)" time="\#(self.seconds)""#
        var lines = [
            #"<?xml version="1.0" encoding="UTF-8"?>"#, "<testsuites \(counts)>",
            #"  <testsuite name="\#(Self.xml(summary.agent))" \#(counts)>"#,
        ]
        for test in self.cases {
            let result = test.results[0]
            lines.append(
                #"    <testcase classname="\#(Self.xml(summary.agent))" name="\#(Self.xml(test.name))" "#
                    + #"file="\#(Self.xml(self.file))" line="\#(test.line)" time="\#(result?.seconds ?? 0)">"#)
            if let result {
                if !result.passed {
                    let first = Self.xml(result.failures.first ?? "")
                    let all = result.failures.map(Self.xml)
                    lines.append(#"      <failure message="\#(first)">\#(all.joined(separator: "\n"))</failure>"#)
                }
                let notes = ["run \(result.run)"] + (result.passed ? result.reasons : []) + [result.output?.text ?? ""]
                lines.append("      <system-out>\(notes.map(Self.xml).joined(separator: "\n"))</system-out>")
            } else {
                lines.append(#"      <skipped message="the evaluation stopped"/>"#)
            }
            lines.append("    </testcase>")
        }
        return (lines + ["  </testsuite>", "</testsuites>", ""]).joined(separator: "\n")
    }

    /// A row for each case and subject. The byte order mark tells Excel the encoding.
    var csv: String {
        var lines = ["case,agent,result,reasons,input,output,tools,run,tokens,cost,seconds"]
        for test in self.cases {
            for (summary, result) in zip(self.summaries, test.results) {
                let texts: [String?] = [
                    test.name, summary.agent, result.map { $0.passed ? "pass" : "fail" } ?? "skipped",
                    result?.reasons.joined(separator: "\n"), test.input.text, result?.output?.text,
                    result?.tools.joined(separator: ", "), result?.run,
                ]
                let numbers = result.map {
                    ["\($0.usage.tokensIn + $0.usage.tokensOut)", "\($0.usage.cost)", "\($0.seconds)"]
                }
                lines.append((texts.map { Self.cell($0 ?? "") } + (numbers ?? ["", "", ""])).joined(separator: ","))
            }
        }
        return "\u{FEFF}" + lines.map { $0 + "\r\n" }.joined()
    }

    /// XML 1.0 cannot hold most control characters, even as references.
    private static func xml(_ text: String) -> String {
        text.unicodeScalars.map { scalar -> String in
            switch scalar {
            case "&", "<", ">", "\"", "\t", "\n", "\r": "&#\(scalar.value);"
            case "\0"..<" ", "\u{7F}"..."\u{9F}", "\u{FFFE}", "\u{FFFF}": "\u{FFFD}"
            default: String(scalar)
            }
        }.joined()
    }

    /// A formula gets an apostrophe. A spreadsheet that splits at semicolons or tabs also starts cells there.
    static func cell(_ text: String) -> String {
        let scalars = Array(text.unicodeScalars.filter { $0 != "\0" })
        var cell = String.UnicodeScalarView()
        for (index, scalar) in scalars.enumerated() {
            if index == 0 || ";\t\r\n".unicodeScalars.contains(scalars[index - 1]) {
                let first = scalars[index...].first { $0 != "\"" && (!$0.properties.isWhitespace || $0 < " ") }
                let signs = index == 0 ? "=+-@＝＋－＠\t\r" : "=+-@＝＋－＠"
                if first.map(signs.unicodeScalars.contains) == true { cell.append("'") }
            }
            cell.append(contentsOf: scalar == "\"" ? [scalar, scalar] : [scalar])
        }
        return "\"\(String(cell))\""
    }
}
