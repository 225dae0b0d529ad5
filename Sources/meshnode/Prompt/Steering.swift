/// Sends the lines that are typed during a turn of a chat, so that the turn can take them.
final class Steering {
    private let prompt: MessagePrompt
    /// Starts a run with `on_busy: steer`, and returns its id.
    private let send: @Sendable (String) async throws -> String
    /// The runs that it has started, the oldest first.
    var runs: ArraySlice<String> = []

    init(prompt: MessagePrompt, send: @escaping @Sendable (String) async throws -> String) {
        self.prompt = prompt
        self.send = send
    }

    /// A line that the node refuses, as while a question is open, stays in the keyboard for the next prompt.
    func reading<Value>(during body: () async throws -> Value) async throws -> Value {
        guard let keyboard = self.prompt.keyboard else { return try await body() }
        let reader = Task { [send] in
            var keyboard = keyboard
            var sent = [(line: String, run: String)]()
            while (try? await Task.sleep(for: .milliseconds(20))) != nil {
                guard let line = keyboard.peekLine() else { continue }
                guard !MessagePrompt.exits.contains(line) else { break }
                if !line.allSatisfy(\.isWhitespace) {
                    // The end of the turn must not cancel the request, or its run would be unknown.
                    guard let run = try? await Task(operation: { try await send(line) }).value else { break }
                    sent.append((line, run))
                }
                keyboard.dropLine()
            }
            return (keyboard, sent)
        }
        defer { reader.cancel() }
        let value = try await body()
        reader.cancel()
        let (rest, sent) = await reader.value
        self.prompt.keyboard = rest
        for (line, run) in sent {
            self.prompt.remember(line)
            self.runs.append(run)
        }
        return value
    }
}
