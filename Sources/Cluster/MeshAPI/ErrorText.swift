/// An error in words. The default text of an error that does not describe itself is its Swift type and fields.
package func plainText(of error: any Error) -> String {
    func place(_ context: DecodingError.Context) -> String {
        context.codingPath.isEmpty ? "the value" : "'\(context.codingPath.map(\.stringValue).joined(separator: "."))'"
    }
    switch error as? DecodingError {
    case .keyNotFound(let key, let context)?:
        return (context.codingPath.isEmpty ? "it" : place(context)) + " lacks '\(key.stringValue)'"
    case .typeMismatch(_, let context)?, .valueNotFound(_, let context)?: return "\(place(context)) has the wrong type"
    case .dataCorrupted(let context)?:
        // The standard library's text for the raw value of an enum.
        let isUnknownCase = context.debugDescription.hasPrefix("Cannot initialize")
        return isUnknownCase ? "\(place(context)) is not one of the known values" : context.debugDescription
    default: break
    }
    // Libraries write `HTTPClientError.deadlineExceeded`.
    let text = "\(error)"
    let parts = text.split(separator: ".")
    guard parts.count > 1, parts[parts.count - 2].hasSuffix("Error"),
        text.allSatisfy({ $0.isLetter || $0.isNumber || $0 == "." })
    else { return text }
    return parts[parts.count - 1].map { $0.isUppercase ? " " + $0.lowercased() : String($0) }.joined()
}
