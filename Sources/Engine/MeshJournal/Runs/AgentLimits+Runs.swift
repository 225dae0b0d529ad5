package import MeshRuns

extension AgentLimits {
    /// A larger value is stored as a blob.
    package static let inlineBytesMax = 64 << 10
    /// The size limit for the messages of one chat in one run, which stay in memory for `recall` and for the session.
    package static let conversationBytesMax = 64 << 20
    /// The size limit for a question with its schema, and for its answer, as JSON.
    package static let answerBytesMax = 256 << 10
    /// In one lane of a `StepQueue`. A turn that ends them all stays within its limit of 256 timer changes.
    package static let openStepsMax = 250
    /// A model's name is cut to this length before it is recorded.
    package static let modelNameLengthMax = 128
    /// A warning, or a location in a worker's code, is cut to this length.
    package static let noteLengthMax = 512
    /// For estimates, where no model has counted the tokens.
    package static let bytesPerToken = 4
}
