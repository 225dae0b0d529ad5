/// Names through which protocols and SDKs tell the engine something. They are stored with runs and contracts.
package enum ReservedNames {
    /// The label of the later runs of an A2A task, with the task's id.
    package static let taskLabel = "a2a-task"
    /// The variable that marks a call as a hop of an Asya route, which the run's input can name.
    package static let routeVariable = "asya"
}
