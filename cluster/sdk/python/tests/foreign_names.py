"""The public names of the systems that programs migrate from, each with the version that it was taken from."""

from typing import Any

# Asya, its reference page "AsyncActor CRD" at 1e462538: every field of `spec`, each with a valid value.
ASYA_SPEC: dict[str, Any] = {
    "image": "python:3.13-slim",
    "imagePullPolicy": "Always",
    "pythonExecutable": "python3",
    "replicas": 2,
    "resources": {"limits": {"cpu": "500m"}},
    "tolerations": [{"key": "gpu"}],
    "nodeSelector": {"pool": "large"},
    "volumes": [{"name": "data"}],
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    "flavors": ["gpu"],
    "secretRefs": [{"secretName": "keys", "keys": [{"key": "api", "envVar": "SHOP_KEY"}]}],
    "scaling": {
        "enabled": True,
        "minReplicaCount": 0,
        "maxReplicaCount": 3,
        "pollingInterval": 30,
        "cooldownPeriod": 300,
        "queueLength": 5,
        "advanced": {"formula": "a", "target": "1"},
        "additionalTriggers": [],
    },
    "sidecar": {"image": {"tag": "1"}, "env": [], "resources": {}},
    "stateProxy": [{"name": "notes", "mount": {"path": "/state/notes"}, "writeMode": "buffered", "connector": {}}],
    # The earlier schema, xrd-asyncactor.yaml at d491e8f0.
    "transport": "sqs",
    "region": "us-east-1",
    "providerConfigRef": "default",
    "irsa": {"enabled": True},
    "workload": {"kind": "Deployment"},
}
ASYA_RESILIENCY = {
    "actorTimeout": "2m",
    "policies": {
        "default": {
            "maxAttempts": 3,
            "backoff": "linear",
            "initialDelay": "500ms",
            "maxInterval": "30s",
            "maxDuration": "10m",
            "jitter": True,
            "onExhausted": ["fallback"],
        }
    },
    "rules": [{"errors": ["TimeoutError"], "policy": "default"}],
}
# Asya, "Environment Variables" at 34d9fed8: the variables of the runtime and the crew, and the sidecar's for routing
# and resiliency, without those that meshnode reads.
ASYA_VARIABLES = """
    ASYA_HANDLER ASYA_SOCKET_DIR ASYA_SOCKET_NAME ASYA_SOCKET_CHMOD ASYA_ENABLE_VALIDATION ASYA_LOG_LEVEL
    ASYA_PYTHONEXECUTABLE ASYA_STATE_PROXY_MOUNTS ASYA_PERSISTENCE_MOUNT ASYA_MSG_ROOT ASYA_SINK_HOOKS
    ASYA_SINK_FANOUT_HOOKS ASYA_ACTOR_SINK ASYA_ACTOR_SUMP ASYA_IS_END_ACTOR ASYA_RESILIENCY_ACTOR_TIMEOUT
    ASYA_RESILIENCY_POLICIES ASYA_RESILIENCY_RULES
"""
# asya-lab 1.1.0: `asya_lab.flow.__all__`, and the decorators that its default rules treat as actors.
ASYA_LAB = "ActorInfo FlowCompileError FlowCompiler FlowInfo compile flow"
ASYA_TOOLS = "claude_agent_sdk langchain.tools langchain_core.tools"

# openagentmesh 0.2.0, and the additions in its repository up to lifecycle gates (35b5dc85) and usage (bf00b886).
OPENAGENTMESH = """
    AgentContract AgentDied AgentMesh AgentSpec CatalogEntry ChunkSequenceError Condition ConnectionDenied
    ConnectionFailed DeathNotice HandlerError InvalidInput InvocationMismatch KVCondition KVEntry KVKeyExists KVSource
    LogEvent MeshError MeshMessage MeshTimeout NotAvailable NotFound ObserveConfig SubjectCondition SubjectSource Usage
    report_usage
"""
OPENAGENTMESH_METHODS = {
    "agent": "spec sources active_when",
    "call": "name payload timeout",
    "stream": "name payload timeout",
    "send": "name payload on_reply on_error timeout",
    "publish": "subject payload headers",
    "subscribe": "agent channel subject timeout",
    "catalog": "channel tags streaming invocable",
    "discover": "channel",
    "contract": "name",
    "run": "",
    "subject_source": "subject queue_group",
    "kv_source": "pattern queue_group on_init",
    "kv_condition": "key predicate initial drain_timeout",
    "subject_condition": "subject predicate initial drain_timeout",
    "kv.put": "key value",
    "kv.create": "key value",
    "kv.get": "key",
    "kv.delete": "key",
    "kv.list": "prefix",
    "kv.watch": "key",
    "kv.update": "key fn max_retries",
    "kv.cas": "key",
    "kv.try_cas": "key",
    "kv.put_model": "key model",
    "kv.get_model": "key",
    "kv.list_models": "prefix",
    "kv.cas_model": "key",
    "kv.try_cas_model": "key",
    "workspace.put": "key data",
    "workspace.get": "key",
    "workspace.delete": "key",
    "observe.logs": "agent level",
    "observe.get": "agent",
    "observe.set": "agent log_level",
    "observe.set_global": "log_level",
}
OPENAGENTMESH_CONTRACT = """
    name description version capabilities skills subject tags invocable streaming input_schema output_schema
    chunk_schema to_tool_schema to_openai_tool to_anthropic_tool to_catalog_entry to_registry_json
"""
OPENAGENTMESH_CODES = {
    "MeshError": "mesh_error",
    "InvalidInput": "invalid_input",
    "HandlerError": "handler_error",
    "InvocationMismatch": "invocation_mismatch",
    "NotFound": "not_found",
    "NotAvailable": "not_available",
    "ConnectionFailed": "connection_failed",
    "ConnectionDenied": "connection_denied",
    "AgentDied": "agent_died",
    "KVKeyExists": "kv_key_exists",
    "MeshTimeout": "timeout",
    "ChunkSequenceError": "chunk_sequence_error",
}

# everything-is-an-actor 0.1.6 (`actor_for_agents` and its `agents`), and its repository at 93296b28.
ACTORS = """
    Actor ActorConfig ActorContext ActorF ActorRef ActorSystem AfterIdle AfterMessage AgentActor AgentSystem
    AllForOneStrategy AskF DeadLetter Directive DirectiveResult Dispatcher Either FastMailbox FlatMap Free Left Mailbox
    MailboxFullError MemoryMailbox Middleware MockInterpreter MockRef MockSystem OneForOneStrategy PoolDispatcher Pure
    RegistryStore ReplyChannel Right RunStream SpawnF StopF StopMode StopPolicy SupervisorStrategy Suspend Task
    TaskEvent TaskResult TaskStatus TellF ThreadedMailbox VirtualActorRegistry ask get_ref lift_free map2 product
    run_free run_free_mock sequence spawn stop tell tell_direct traverse
"""
# Its packages `flow` at 46590cf7, with the quorum of 257a523c, and `moa` at 23c1ef3f.
ACTOR_FLOWS = """
    Continue Done Flow FlowFilterError LayerOutput MoASystem QuorumResult agent at_least format_references from_dict
    interpret interpret_stream loop loop_with_state moa_layer moa_tree pure race to_dict to_mermaid zip_all
"""
# The methods of its `Flow` at db27bcd7.
ACTOR_COMBINATORS = "map flat_map zip branch branch_on recover recover_with fallback_to divert_to and_then filter"
