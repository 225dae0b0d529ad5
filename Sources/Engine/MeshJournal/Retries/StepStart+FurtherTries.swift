extension StepStart {
    /// Whether both call one agent with the same input, session and variables.
    package func isSameCall(as earlier: StepStart) -> Bool {
        self.name == earlier.name && self.facts?.item == earlier.facts?.item
            && (self.digest == earlier.digest || self.earlierDigests.contains(earlier.digest ?? ""))
    }

    /// Makes this call the further try of one in the same run, whose child has not completed.
    package mutating func resumeChild(of earlier: RunHistory.Step) {
        self.childCall?.earlierRun = earlier.calledRun
        self.childCall?.isFurtherTry = true
        TriedStep.all(of: [earlier])[0].noteEffects(in: &self)
    }
}
