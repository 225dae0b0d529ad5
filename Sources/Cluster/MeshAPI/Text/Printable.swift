/// Control characters become `?`: a name from another machine must not move the cursor.
public func printable(_ text: String) -> String {
    guard text.unicodeScalars.contains(where: isControl) else { return text }
    return String(String.UnicodeScalarView(text.unicodeScalars.map { isControl($0) ? "?" : $0 }))
}

private func isControl(_ scalar: Unicode.Scalar) -> Bool {
    // Looking up a category is slow.
    guard !(0x20..<0x7F).contains(scalar.value) else { return false }
    return switch scalar.properties.generalCategory {
    case .control, .format, .lineSeparator, .paragraphSeparator: true
    default: false
    }
}

/// Text of several lines from a model or a tool. It keeps line feeds, tabs and joiners, but cannot control the terminal.
///
/// It passes over every character of an answer, so it is here and not in the command line, which is not optimized.
package func printableText(_ text: String) -> String {
    guard text.unicodeScalars.contains(where: controlsTerminal) else { return text }
    var result = ""
    result.reserveCapacity(text.utf8.count)
    for scalar in text.unicodeScalars where scalar != "\r" {
        result.unicodeScalars.append(controlsTerminal(scalar) ? "?" : scalar)
    }
    return result
}

/// Unicode's control characters, a set that never changes, and those that reorder text.
private func controlsTerminal(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0x09, 0x0A: false
    case 0...0x1F, 0x7F...0x9F, 0x202A...0x202E, 0x2066...0x2069: true
    default: false
    }
}
