extension [UInt8] {
    /// Whether the text occurs in these bytes. The standard library's generic search is far slower.
    package func holds(_ text: String) -> Bool {
        let wanted = Array(text.utf8)
        let bytes = self.span
        guard let first = wanted.first, bytes.count >= wanted.count else { return wanted.isEmpty }
        for start in 0...(bytes.count - wanted.count) where bytes[start] == first {
            var length = 1
            while length < wanted.count, bytes[start + length] == wanted[length] { length += 1 }
            if length == wanted.count { return true }
        }
        return false
    }
}
