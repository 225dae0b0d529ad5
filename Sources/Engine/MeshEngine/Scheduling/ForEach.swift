/// Calls `body` for the elements in order, a limited number at once, and `then` with each result as it comes.
package func forEach<Element: Sendable, Value: Sendable>(
    _ elements: [Element], atOnce limit: Int, _ body: @escaping @Sendable (Element) async throws -> Value,
    then: (Value) async throws -> Void
) async throws {
    try await withThrowingTaskGroup(of: Value.self) { group in
        for (index, element) in elements.enumerated() {
            if index >= limit, let value = try await group.next() { try await then(value) }
            group.addTask { try await body(element) }
        }
        while let value = try await group.next() { try await then(value) }
    }
}
