internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// Dead letters: list, read, replay and purge.
struct DeadLetterRoutes: RouteGroup {
    let control: any NodeControl

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/deadletters", label: "deadletters", query: ["prefix", "after", "limit"]) {
            .json(try await self.control.deadLetters($0.deadLetterPage()))
        }
        routes.add(.get, "/v1/deadletters/{id}", label: "deadletters") {
            .json(try await self.deadLetter(DeadLetterID(checking: $0["id"])))
        }
        for (name, action) in [("replay", DeadLetterAction.replay), ("purge", .purge)] {
            routes.add(.post, "/v1/deadletters/\(name)", label: "deadletters", options: [.body, .uninterrupted]) {
                .json(try await self.control.act(action, on: $0.deadLetterSelection()))
            }
        }
    }

    /// Its body is text where it is text, and base64 where it is not.
    private func deadLetter(_ id: DeadLetterID) async throws -> DeadLetterView {
        var (letter, body) = try await self.control.deadLetter(id)
        letter.body = String(validating: body, as: UTF8.self)
        if letter.body == nil { letter.body_base64 = Data(body).base64EncodedString() }
        return letter
    }
}

extension RoutedRequest {
    private static let pageDefault = 100

    func deadLetterPage() throws(MeshError) -> DeadLetterPage {
        var page = DeadLetterPage(prefix: try self.actorPrefix(), limit: Self.pageDefault)
        if let text = self.query["after"] { page.after = try DeadLetterID(checking: String(text)) }
        if let text = self.query["limit"] {
            guard let limit = Int(text), 1...DeadLetterPage.limitMax ~= limit else {
                throw MeshError(.invalidArgument, "limit must be a whole number from 1 to \(DeadLetterPage.limitMax)")
            }
            page.limit = limit
        }
        return page
    }

    /// Either ids or a prefix: nothing is done to all of them by mistake.
    func deadLetterSelection() throws(MeshError) -> DeadLetterSelection {
        struct Body: Decodable {
            var ids: [String]?
            var prefix: String?
        }
        let hint = #"write {"ids":["17-3"]}, or {"prefix":"/text/"} for all paths with that prefix"#
        guard let body = try? JSONDecoder().decode(Body.self, from: Data(self.body)) else {
            throw MeshError(.invalidArgument, "the body does not name dead letters", hint: hint)
        }
        switch (body.ids, body.prefix) {
        case (let ids?, nil) where !ids.isEmpty:
            var named: [DeadLetterID] = []
            for id in ids { named.append(try DeadLetterID(checking: id)) }
            return .named(named)
        case (nil, let prefix?):
            guard prefix.hasPrefix("/"), prefix.utf8.count <= ActorPath.bytesMax else {
                throw MeshError(
                    .invalidArgument, "a prefix must begin with / and have at most \(ActorPath.bytesMax) bytes",
                    hint: hint)
            }
            return .under(try ActorPath.prefix(prefix))
        default:
            throw MeshError(.invalidArgument, "the body must have either ids or a prefix, but not both", hint: hint)
        }
    }
}

extension DeadLetterID {
    init(checking text: String) throws(MeshError) {
        guard let id = DeadLetterID(text) else {
            throw MeshError(
                .invalidArgument, "'\(text.prefix(64))' is not a dead letter id",
                hint: "an id is a partition and a number, such as 17-3")
        }
        self = id
    }
}
