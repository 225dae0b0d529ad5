internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshPlacement

/// Says which claims of a JWT hold its audience, its subject, its role and its namespace, and what their values mean.
package struct ClaimMapping: Equatable, Sendable {
    /// In `namespaces`, it grants the whole mesh.
    package static let everyNamespace = "*"
    private static let scopeClaims = ["scope", "scp"]

    /// Read only in a token without `aud`, so that a client's tokens for other services stay invalid.
    package var audienceClaim: String?
    /// Read in place of `sub`, in a token that has it. A service's token has no `email`.
    package var subjectClaim: String?
    package var roleClaims = Self.scopeClaims
    /// A setting replaces these, since users may be able to create a group of any name.
    package var roles = Dictionary(uniqueKeysWithValues: Caller.Role.allCases.map { ("meshnode:" + $0.rawValue, $0) })
    package var namespaceClaims: [String] = []
    /// If it is empty, a value is the name of a namespace.
    package var namespaces: [String: String] = [:]

    package init() {}

    /// What an OAuth client asks for. Nil if no scope is known to make an invoker.
    var scope: String? {
        guard self.roleClaims.contains(where: Self.scopeClaims.contains) else { return nil }
        let values = self.roles.filter { $0.value == .invoker }.keys.sorted()
        let areScopes = self.roleClaims.allSatisfy(Self.scopeClaims.contains)
        return values.first { areScopes || $0.hasSuffix("meshnode:invoker") }
    }

    func audiences(in claims: JSONValue) -> [String] {
        Self.values(of: claims["aud"] == nil ? self.audienceClaim ?? "aud" : "aud", in: claims)
    }

    func subject(in claims: JSONValue) throws(MeshError) -> String {
        let name = self.subjectClaim.flatMap { Self.claim($0[...], in: claims) == nil ? nil : $0 } ?? "sub"
        guard let subject = Self.claim(name[...], in: claims)?.string, 1...255 ~= subject.utf8.count,
            printable(subject) == subject
        else { throw JWTVerifier.refusal("needs a '\(name)' of 1 to 255 printable bytes") }
        // Some providers let a person enter any address.
        guard name != "email" || claims["email_verified"]?.text ?? "true" == "true" else {
            throw MeshError(
                .unauthenticated, "the JWT's email address is not verified", hint: "verify it at the identity provider")
        }
        return subject
    }

    /// The token's highest role, and the roles observer and approver wherever they add to it.
    ///
    /// - Parameters:
    ///   - chosen: the token's `meshnode_namespace`, to which every role is then limited.
    ///   - choice: the request's `Meshnode-Namespace`, to which only the highest role is limited.
    func grants(in claims: JSONValue, chosen: String?, choice: String? = nil, takesFirst: Bool = false)
        throws(AccessError)
        -> (main: RoleGrant, added: [RoleGrant], namespaces: [String])
    {
        func limited(_ grants: Set<RoleGrant>, to name: String?) -> Set<RoleGrant> {
            guard let name else { return grants }
            return Set(grants.filter { $0.covers(name) }.map { RoleGrant(role: $0.role, namespace: name) })
        }
        func needed(_ grants: Set<RoleGrant>) -> [RoleGrant] {
            grants.filter { grant in !grants.contains { $0 != grant && $0.includes(grant) } }.sorted()
        }
        let grants = limited(try self.grants(in: claims), to: chosen)
        let place = self.namespaceClaims.joined(separator: " or ")
        let all = needed(grants)
        let candidates = needed(limited(grants, to: choice))
        let names = Set(all.compactMap(\.namespace)).sorted()
        guard let main = candidates.first, choice.map({ ActorDefinition.isDottedName($0) }) != false else {
            let name = (choice ?? chosen).map { " '\(printable(String($0.prefix(64))))'" } ?? ""
            throw AccessError(
                .forbidden, "the JWT grants no namespace\(name) in \(place)",
                hint: names.isEmpty
                    ? "check the node's --jwt-namespace-claim and --jwt-namespace"
                    : "choose one of \(names.joined(separator: ", "))")
        }
        // Approvers and observers own nothing, so they need not choose.
        guard takesFirst || main.adds || candidates.count(where: { $0.role == main.role }) == 1 else {
            throw AccessError(
                .forbidden, "the JWT grants several namespaces in \(place): \(names.joined(separator: ", "))",
                hint: "choose one with the header Meshnode-Namespace, or with MESHNODE_NAMESPACE for the command line")
        }
        return (main, all.filter { $0.adds && $0 != main && !main.includes($0) }, names.count > 1 ? names : [])
    }

    /// Those of its claims of groups that a token lacks.
    func missingClaims(in claims: JSONValue) -> [String] {
        (self.roleClaims + self.namespaceClaims).filter {
            !Self.scopeClaims.contains($0) && Self.claim($0[...], in: claims) == nil
        }
    }

    /// Without the values that grant nothing, since a person may be in hundreds of groups.
    func meaningfulValues(of name: String, in claims: JSONValue) -> [String] {
        let isName = self.namespaces.isEmpty && self.namespaceClaims.contains(name)
        return Self.values(of: name, in: claims).filter {
            isName || self.roles[$0] != nil || self.namespaces[$0] != nil
        }
    }

    /// A value that names both a role and a namespace lends neither to another value. The other roles hold in the
    /// other namespaces. A missing or unknown value must never grant the whole mesh.
    private func grants(in claims: JSONValue) throws(AccessError) -> Set<RoleGrant> {
        var roles: [String: Caller.Role] = [:]
        for value in self.roleClaims.flatMap({ Self.values(of: $0, in: claims) }) { roles[value] = self.roles[value] }
        guard !roles.isEmpty else {
            throw AccessError(
                .forbidden, "the JWT grants no role in \(self.roleClaims.joined(separator: " or "))",
                hint: claims["_claim_names"] != nil
                    ? "the identity provider has left out the groups because there are too many; "
                        + "let it send only the groups of this application, or use its roles"
                    : "ask for \(self.scope.map { "a scope such as " + $0 } ?? "a role"), "
                        + "or check the node's --jwt-role-claim and --jwt-role")
        }
        guard !self.namespaceClaims.isEmpty else {
            return Set(roles.values.map { RoleGrant(role: $0, namespace: nil) })
        }
        var names: [String: String] = [:]
        for value in self.namespaceClaims.flatMap({ Self.values(of: $0, in: claims) }) {
            names[value] =
                self.namespaces.isEmpty && ActorDefinition.isDottedName(value) ? value : self.namespaces[value]
        }
        let withoutRole = names.filter { roles[$0.key] == nil }.map(\.value)
        var grants = Set<RoleGrant>()
        for (value, role) in roles {
            var held = withoutRole
            if let own = names[value] ?? self.namespaces[value] {
                held = names.values.contains { $0 == own || $0 == Self.everyNamespace } ? [own] : []
            }
            grants.formUnion(held.map { RoleGrant(role: role, namespace: $0 == Self.everyNamespace ? nil : $0) })
        }
        return grants
    }

    /// Only scopes and audiences are split into words. The name of a group may contain spaces.
    private static func values(of name: String, in claims: JSONValue) -> [String] {
        guard let claim = self.claim(name[...], in: claims) else { return [] }
        if name == "aud" || self.scopeClaims.contains(name) { return JWTVerifier.list(claim) }
        return (claim.array ?? [claim]).compactMap { $0.string ?? $0.integer.map(String.init) }
    }

    /// A dot leads into an object, or is part of a name, as in Auth0's `https://example.com/roles`.
    private static func claim(_ path: Substring, in json: JSONValue) -> JSONValue? {
        if let whole = json[String(path)] { return whole }
        for dot in path.indices where path[dot] == "." {
            if let inner = json[String(path[..<dot])], let found = self.claim(path[dot...].dropFirst(), in: inner) {
                return found
            }
        }
        return nil
    }
}
