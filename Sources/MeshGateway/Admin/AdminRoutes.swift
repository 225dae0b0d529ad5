internal import MeshAPI
internal import MeshEngine

/// The routes that every node serves.
func adminRoutes(
    of control: any NodeControl, definitions: @escaping DefinitionDecoder, methods: ActorMethods? = nil,
    metrics: PrometheusRegistry
) -> [any RouteGroup] {
    [
        HealthRoutes(control: control, metrics: metrics),
        MemberRoutes(control: control),
        PartitionRoutes(control: control),
        MessageRoutes(control: control, methods: methods),
        ConnectRoutes(),
        DeadLetterRoutes(control: control),
        DefinitionRoutes(control: control, decode: definitions),
        PipelineRoutes(control: control, decode: definitions),
        EventRoutes(control: control),
        KeyRoutes(control: control),
    ]
}
