internal import MeshRuns

/// What a step records so that a retry can recognize it. A stored format, like `JournalEntry`.
package struct StepFacts: Codable, Sendable {
    /// In `saw`, it stands for all failures before the step.
    static let allFailures = "*"

    /// The keys of the failures that its task had seen, and had not yet followed with a step.
    package var saw: [String]?
    /// Its branch has several tasks, so a task may have seen further failures by way of another.
    package var sharesBranch: Bool?
    /// Its digest does not show what it works on.
    package var isHidden: Bool?
    /// A digest of the input that `StepStart.digest` omits, such as a child's session or a question's prompt.
    package var item: String?
    /// The key of the call whose child it takes over, as that call's further try.
    package var earlierTry: String?

    // MARK: Inside a step

    /// It calls a read-only method, so each try and each retry of the step around it calls again.
    package var isRead: Bool?
    /// If it hides its input: the key of the outcome after which the function has asked for it.
    package var trigger: String?
    /// It has got the end of a step of an earlier try, whose slot it has.
    package var isKept: Bool?
    /// It replaces a step of an earlier try, whose slot it has.
    package var isRepeat: Bool?

    // MARK: In a later try or a retry

    /// What its earlier executions have sent.
    @Boxed package var requests: EarlierRequests? = nil

    // MARK: In a retry

    /// The slot of the row in the table that it has claimed.
    package var claims: String?
    /// It hides its input, and was taken for the only earlier step of its name.
    package var isGuess: Bool?
    /// A person has decided that it executes.
    package var isSettled: Bool?
    /// It has drawn a value that the earlier run did not have, such as a uuid or a model's answer.
    package var isDrawn: Bool?
    /// An execution of it in an earlier run may have taken effect.
    package var hadEffect: Bool?
    /// It has completed in an earlier run, and the outcome of its undo is unknown.
    package var mayBeUndone: Bool?
    /// What its earlier child has left for a new start.
    package var outline: ChildOutline?
    /// See `StepOrder`.
    package var rank: Int?

    // MARK: On a copy

    /// Names the step or the model's call around it; see `StepStart.scope(slot:)`.
    package var scope: String?
    /// Its position identifies it only until the paths part.
    package var isProvisional: Bool?
    /// It was approved for one execution.
    package var isApproved: Bool?
    /// Its child belongs to a run that was forked, so a retry copies that child and leaves it as it is.
    package var isBorrowed: Bool?

    package init() {}

    /// Drops what a retry derives from an earlier run, and may not store before the version gate.
    package mutating func dropCurrentFormats() { (self.requests, self.mayBeUndone) = (nil, nil) }

    private enum CodingKeys: String, CodingKey {
        case saw, sharesBranch, isHidden, item, claims, isGuess, isSettled, isDrawn, hadEffect, outline, rank
        case scope, isProvisional, isApproved, isBorrowed, earlierTry
        case isRead, trigger, isKept, isRepeat, requests, mayBeUndone
    }
}

extension StepStart {
    /// It only steers a replay, and has no row in a table.
    package var isBookkeeping: Bool {
        self.kind.isDecision || self.kind.isBesideModel
            || [.sleep, .timeout, .recover, .patch, .note, .refused, .body, .undo].contains(self.kind)
    }

    var asksModel: Bool { self.kind == .model || self.purpose?.kind == .model }

    /// It gives another value each time that it executes.
    package var draws: Bool { self.asksModel || [.now, .random, .uuid].contains(self.kind) }

    /// It runs a user's code or reaches another system. A Swift step has its name as its kind.
    package var mayTakeEffect: Bool {
        [.tool, .agent, .actor, .remoteAgent, .divert].contains(self.kind)
            || self.work != nil && !self.isBookkeeping && !self.draws && self.kind != .graph
    }

    /// The function gets its error, and may react with another step. Only the model reacts to the error of its call.
    var mayHaveFallback: Bool { self.mayTakeEffect && (self.call == nil || self.call?.isPart == true) }

    /// The key of the first try, also for the pause between two tries.
    package var firstKey: String {
        guard self.kind == .sleep, self.key.hasSuffix("~wait"), let mark = self.key.dropLast(5).lastIndex(of: "~")
        else { return self.of ?? self.key }
        return String(self.key[..<mark])
    }

    /// Names the model's call that it serves, or else the step around it, in the same way in every retry.
    ///
    /// - Parameter slot: gives the slot of the step with a key, or nil if no step that encloses others has that key.
    package func scope(slot: (String) -> String?) -> String? {
        if let call = self.call { return "\(slot(call.step) ?? call.step)/\(call.index)" }
        for key in StepKey.outerKeys(of: self.key).reversed() {
            if let found = slot(key) { return found }
        }
        return nil
    }
}
