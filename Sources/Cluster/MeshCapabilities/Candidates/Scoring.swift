internal import MeshCore

/// One reason to place an activation on one member rather than on another.
///
/// Whatever else will count (a model already loaded, the same prefix as before) is another criterion.
public protocol PlacementCriterion: Sendable {
    /// For people, such as `load`.
    var name: String { get }
    func mark(_ candidate: Candidate) -> PlacementMark
}

/// What a criterion makes of a member.
public struct PlacementMark: Hashable, Sendable {
    public static let pointsMax = 1000

    /// 0 to `pointsMax`.
    public var points: Int
    public var because: String

    public init(_ points: Int, because: String) {
        self.points = min(max(points, 0), Self.pointsMax)
        self.because = because
    }
}

/// Criteria and how much each counts.
public struct Scoring: Sendable {
    public struct Weighted: Sendable {
        public var weight: Int
        public var criterion: any PlacementCriterion

        public init(weight: Int, _ criterion: any PlacementCriterion) {
            self.weight = weight
            self.criterion = criterion
        }
    }

    public var criteria: [Weighted]

    public init(_ criteria: [Weighted]) { self.criteria = criteria }

    /// What counts for every actor, seen from a leader in `zone`, and what its definition prefers.
    public static func standard(zone: String, prefers: [ActorPlacement.Preference] = []) -> Scoring {
        Scoring(
            [
                Weighted(weight: 100, LeastLoad()), Weighted(weight: 50, ShortRoundTrip()),
                Weighted(weight: 20, SameZone(zone: zone)),
            ] + prefers.map { Weighted(weight: $0.weight, Preferred(requirement: $0.when)) })
    }

    public func score(_ candidate: Candidate) -> Score {
        Score(
            parts: self.criteria.map { weighted in
                Score.Part(
                    criterion: weighted.criterion.name, weight: weighted.weight,
                    mark: weighted.criterion.mark(candidate))
            })
    }
}

/// A member's points with their reasons.
public struct Score: Hashable, Sendable {
    public struct Part: Hashable, Sendable {
        public var criterion: String
        public var weight: Int
        public var mark: PlacementMark

        public var points: Int { self.weight * self.mark.points }
    }

    public var parts: [Part]

    public var total: Int { self.parts.reduce(0) { $0 + $1.points } }
}

// MARK: Criteria

/// Full points at 0, half of them at `half`, none at infinity: the first steps count most.
private func falling(_ value: Int, half: Int) -> Int {
    let value = min(max(value, 0), 1 << 40)
    return PlacementMark.pointsMax * half / (half + value)
}

/// Little to do for its processors. A waiting message counts as much as a live activation: one asks for time now, the other
/// will again.
public struct LeastLoad: PlacementCriterion {
    /// At so many per processor half of the points are gone.
    private static let half = 50

    public init() {}

    public var name: String { "load" }

    public func mark(_ candidate: Candidate) -> PlacementMark {
        let load = candidate.load
        let busy = min(load.actors, 1 << 30) + min(load.waiting, 1 << 30) + min(load.granted, 1 << 30)
        let granted = load.granted == 0 ? "" : " and \(load.granted) on the way"
        return PlacementMark(
            falling(busy * 100, half: Self.half * load.cores),
            because: "\(load.actors) actors, \(load.waiting) waiting messages\(granted)")
    }
}

/// Near to the leader, which every turn commits through.
public struct ShortRoundTrip: PlacementCriterion {
    private static let halfMicroseconds = 2_000

    public init() {}

    public var name: String { "round trip" }

    public func mark(_ candidate: Candidate) -> PlacementMark {
        guard let roundTrip = candidate.facts.roundTrip else {
            return PlacementMark(PlacementMark.pointsMax / 2, because: "not measured yet")
        }
        return PlacementMark(
            falling(Int(roundTrip.nanoseconds / 1000), half: Self.halfMicroseconds),
            because: Quantity(nanoseconds: max(roundTrip.nanoseconds, 0)).rounded)
    }
}

/// In the zone of the leader.
public struct SameZone: PlacementCriterion {
    private let zone: String

    public init(zone: String) { self.zone = zone }

    public var name: String { "zone" }

    public func mark(_ candidate: Candidate) -> PlacementMark {
        let zone = candidate.facts.zone
        let isSame = zone == self.zone
        return PlacementMark(
            isSame ? PlacementMark.pointsMax : 0,
            because: zone.isEmpty ? "no zone" : isSame ? "same zone" : "in \(quoted(zone))")
    }
}

/// A preference of the definition: all points or none.
public struct Preferred: PlacementCriterion {
    private let requirement: Requirement

    public init(requirement: Requirement) { self.requirement = requirement }

    public var name: String { "prefers \(self.requirement)" }

    public func mark(_ candidate: Candidate) -> PlacementMark {
        let verdict = self.requirement.evaluate(candidate.facts)
        return verdict.qualifies
            ? PlacementMark(PlacementMark.pointsMax, because: "fulfilled")
            : PlacementMark(0, because: verdict.explanation)
    }
}
