internal import COpenAPI
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshDocuments
internal import Synchronization

/// Serves Sources/Base/C/COpenAPI/openapi.yaml as JSON.
///
/// Each operation gets the access level of its route as `x-access`. The routes and query parameters that the document
/// lacks are listed in `x-undocumented`, which a test requires to be absent.
final class OpenAPIRoutes: RouteGroup {
    private struct Described {
        var method: HTTPRequest.Method
        var path: String
        var access: Route.Access
        var query: [String]
    }

    private struct State {
        var routes: [Described] = []
        /// Made for the first request, so that other nodes do not pay for it.
        var json: String?
    }

    private let state = Mutex(State())

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(.get, "/openapi.json", label: "openapi", teams: .scoped, access: .read) { [self] _ in
            let json = try self.state.withLock { state in
                let json = try state.json ?? Self.document(for: state.routes).json
                state.json = json
                return json
            }
            return .text(json, type: "application/json")
        }
    }

    /// Takes all routes of the gateway, once they are known. It keeps no handler, since its own refers to it.
    func describe(_ routes: [Route]) {
        let described = routes.map { Described(method: $0.method, path: $0.path, access: $0.access, query: $0.query) }
        self.state.withLock { $0.routes = described }
    }

    private static func document(for routes: [Described]) throws -> JSONValue {
        // The C string is a constant with a terminator.
        let text = unsafe String(cString: meshnode_openapi_yaml())
        // The whole has more values than the parser takes at once, and the components share no alias with the rest.
        let lines = text.utf8.split(separator: 0x0A, omittingEmptySubsequences: false)
        let cut = lines.first { $0.elementsEqual("components:".utf8) }?.startIndex ?? text.endIndex
        func parse(_ part: Substring) throws -> JSONObject {
            try DocumentParser.parse(Array(part.utf8)).first?.document.decode(JSONValue.self).object ?? [:]
        }
        var document = try parse(text[..<cut])
        document["components"] = try parse(text[cut...])["components"]
        var paths = (document["paths"]?.object?.dictionary ?? [:]).mapValues { $0.object ?? [:] }
        var undocumented: [JSONValue] = []
        // A path that ends with an empty segment is another spelling of the one without it.
        for route in routes where !route.path.hasSuffix("/%") {
            let path = route.path.hasSuffix("**") ? String(route.path.dropLast(2)) + "{path}" : route.path
            let method = route.method.rawValue
            guard var operation = paths[path]?[method.lowercased()]?.object else {
                undocumented.append("\(method) \(path)")
                continue
            }
            let parameters = (paths[path]?["parameters"]?.array ?? []) + (operation["parameters"]?.array ?? [])
            let known = parameters.compactMap { parameter -> String? in
                guard let name = parameter["$ref"]?.string?.split(separator: "/").last else {
                    return parameter["name"]?.string
                }
                return document["components"]?["parameters"]?[String(name)]?["name"]?.string
            }
            for name in route.query where !known.contains(name) { undocumented.append("\(method) \(path)?\(name)") }
            operation["x-access"] = "\(route.access)"
            if route.access == .anyone { operation["security"] = .array([]) }
            paths[path]?[method.lowercased()] = .object(operation)
        }
        document["paths"] = .object(paths.mapValues(JSONValue.object))
        document["x-default-responses"] = nil
        if !undocumented.isEmpty { document["x-undocumented"] = .array(undocumented) }
        return .object(document)
    }
}
