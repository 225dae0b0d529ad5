public import AsyncHTTPClient
internal import FoundationEssentials
public import MeshAPI
internal import MeshRuns
internal import NIOCore
package import NIOHTTP1

extension HTTPClientRequest {
    /// A POST of JSON. In the header `Authorization` the key is a bearer token; in any other it stands alone.
    /// Inside a step, the request continues the run's trace.
    public init(posting json: JSONValue, to endpoint: Endpoint, key: APIKey?, in header: String) {
        self.init(url: endpoint.url)
        self.method = .POST
        self.headers = ["Content-Type": "application/json", "User-Agent": "meshnode"]
        if let trace = StepActivity.current?.traceparent { self.headers.add(name: "traceparent", value: trace) }
        if let key {
            self.headers.add(
                name: header, value: header.lowercased() == "authorization" ? "Bearer \(key.value)" : key.value)
        }
        self.body = .bytes(ByteBuffer(bytes: JSON.encode(json)))
    }
}

extension HTTPClientResponse.Body {
    /// The start of the body. The rest is not read.
    public func first(bytes count: Int) async throws -> [UInt8] {
        var bytes: [UInt8] = []
        for try await buffer in self {
            bytes += buffer.readableBytesView.prefix(count - bytes.count)
            if bytes.count == count { break }
        }
        return bytes
    }
}

extension HTTPHeaders {
    /// The wait in `retry-after-ms`, or in `Retry-After` as seconds or as a date (RFC 9110, 10.2.3), or else with
    /// `isLimited` the time until a used-up rate limit is reset.
    package func retryAfter(isLimited: Bool = true) -> Duration? {
        let text = self.first(name: "retry-after") ?? ""
        let seconds =
            self.first(name: "retry-after-ms").flatMap { Double($0) }.map { $0 / 1000 } ?? Double(text)
            ?? Self.date(text)?.timeIntervalSinceNow
        guard let seconds, seconds.isFinite else { return isLimited ? self.limitReset : nil }
        return .milliseconds(Int(Swift.min(Swift.max(0, seconds), 1e9) * 1000))
    }

    /// The time until the limits that are used up are reset, in OpenAI's headers or in Anthropic's.
    var limitReset: Duration? {
        ["requests", "tokens"].compactMap { limit -> Duration? in
            if self.first(name: "x-ratelimit-remaining-\(limit)") == "0" {
                return self.first(name: "x-ratelimit-reset-\(limit)").flatMap { ServerError.duration($0.prefix(40)) }
            }
            guard self.first(name: "anthropic-ratelimit-\(limit)-remaining") == "0",
                let date = try? Date(self.first(name: "anthropic-ratelimit-\(limit)-reset") ?? "", strategy: .iso8601)
            else { return nil }
            return .milliseconds(Int(Swift.max(0, date.timeIntervalSinceNow) * 1000))
        }.max()
    }

    /// The server's time in the header `Date`, in seconds since 1970.
    package var serverTime: Int? { self.first(name: "date").flatMap(Self.date).map { Int($0.timeIntervalSince1970) } }

    /// Reads `Sun, 06 Nov 1994 08:49:37 GMT`.
    private static func date(_ text: String) -> Date? {
        let months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(separator: " ")
        let words = text.split(separator: " ")
        guard words.count == 6, words[3].count == 4, let month = months.firstIndex(of: words[2]) else { return nil }
        return try? Date("\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z", strategy: .iso8601)
    }
}
