internal import MeshAPI

/// The routes that every node serves.
func adminRoutes(
    of control: any NodeControl, definitions: @escaping DefinitionDecoder, metrics: PrometheusRegistry
) -> [any RouteGroup] {
    [
        HealthRoutes(control: control, metrics: metrics),
        MemberRoutes(control: control),
        PartitionRoutes(control: control),
        MessageRoutes(control: control),
        DeadLetterRoutes(control: control),
        DefinitionRoutes(control: control, decode: definitions),
        PipelineRoutes(control: control, decode: definitions),
        EventRoutes(control: control),
        KeyRoutes(control: control),
    ]
}
