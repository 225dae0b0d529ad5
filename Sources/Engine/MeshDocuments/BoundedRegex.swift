internal import CPCRE2

/// A regular expression in Perl's syntax whose searches have a limit on their work. Swift's `Regex` has none.
///
/// `@unchecked`: PCRE2 does not change a compiled pattern, and allows concurrent searches with it.
@safe public final class BoundedRegex: @unchecked Sendable {
    /// The work that searches may still do. It counts steps instead of time, so that a replay has the same outcome.
    public struct Allowance {
        fileprivate var steps = 20_000_000
        fileprivate var position = 0

        public init() {}
    }

    public struct LimitExceeded: Error {}

    private static let heapKibibytesMax: UInt32 = 64 << 10

    public let pattern: String
    private let code: OpaquePointer

    /// With `isUnicode`, `\w`, `\d` and `\b` know all scripts. Without it they know ASCII, as in JSON Schema.
    public init(_ pattern: String, isUnicode: Bool = false) throws(InvalidValue) {
        // The automatic callouts count the steps. PCRE2's own limit starts anew at each position of the text.
        let options =
            PCRE2_UTF | PCRE2_AUTO_CALLOUT | PCRE2_ALT_BSUX | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C
            | (isUnicode ? PCRE2_UCP : 0)
        var status = Int32(0)
        var offset = 0
        let bytes = Array(pattern.utf8) + [0]
        // The pointers are valid during the call, and PCRE2 keeps none of them.
        guard let code = unsafe pcre2_compile_8(bytes, bytes.count - 1, options, &status, &offset, nil) else {
            var message = [UInt8](repeating: 0, count: 256)
            let count = unsafe pcre2_get_error_message_8(status, &message, 256)
            throw InvalidValue(String(decoding: message.prefix(max(0, Int(count))), as: UTF8.self))
        }
        self.pattern = pattern
        unsafe self.code = code
    }

    deinit { unsafe pcre2_code_free_8(self.code) }

    /// A pattern that matches exactly `text`.
    public static func escape(_ text: String) -> String {
        text.unicodeScalars.map {
            $0.isASCII && !$0.properties.isAlphabetic && !("0"..."9" ~= $0) ? "\\\($0)" : "\($0)"
        }
        .joined()
    }

    /// The UTF-8 offsets of the first match at or after `start`, which must be the offset of a scalar.
    public func firstMatch(in text: String, from start: Int = 0, within allowance: inout Allowance)
        throws(LimitExceeded) -> Range<Int>?
    {
        // Both objects belong to this call, and the pointers to the text and the allowance are used only during it.
        let (data, context) = unsafe (pcre2_match_data_create_8(1, nil), pcre2_match_context_create_8(nil))
        defer {
            unsafe pcre2_match_data_free_8(data)
            unsafe pcre2_match_context_free_8(context)
        }
        unsafe pcre2_set_heap_limit_8(context, Self.heapKibibytesMax)
        allowance.position = start
        let length = text.utf8.count
        let status = unsafe withUnsafeMutablePointer(to: &allowance) { allowance in
            unsafe pcre2_set_callout_8(context, countStep, allowance)
            return unsafe pcre2_match_8(self.code, text, length, start, PCRE2_NO_UTF_CHECK, data, context)
        }
        if status == PCRE2_ERROR_NOMATCH { return nil }
        guard status >= 0, let offsets = unsafe pcre2_get_ovector_pointer_8(data) else { throw LimitExceeded() }
        let (first, end) = unsafe (offsets[0], offsets[1])
        return min(first, end)..<end
    }
}

/// PCRE2 calls this before each item of a pattern, with the pointers that `firstMatch` has set.
private func countStep(_ block: UnsafeMutablePointer<pcre2_callout_block_8>?, _ data: UnsafeMutableRawPointer?) -> Int32
{
    guard let position = unsafe block?.pointee.current_position,
        let allowance = unsafe data?.assumingMemoryBound(to: BoundedRegex.Allowance.self)
    else { return 0 }
    let distance = unsafe abs(position - allowance.pointee.position)
    unsafe allowance.pointee.steps -= 1 + distance / 16
    unsafe allowance.pointee.position = position
    return unsafe allowance.pointee.steps < 0 ? PCRE2_ERROR_CALLOUT : 0
}
