/// What each metric means: its HELP line. docs/reference/metrics.md lists them too, and a test compares.
enum MetricHelp {
    static let all: [(name: String, help: String)] = [
        ("meshnode_build_info", "The running version, as a label; always 1."),
        ("meshnode_boot_epoch", "Number of times this node has started."),

        ("meshnode_members", "Members by state, as this node sees them, itself included."),
        (
            "meshnode_members_stream_only",
            "Live members that this node reaches over TCP but not over UDP."
        ),
        ("meshnode_member_changes_total", "Member state changes, by new state and cause."),
        ("meshnode_local_health", "Local health score of this node (Lifeguard): 0 is healthy, 7 is the worst."),
        ("meshnode_probes_total", "Probes by result: answered directly, indirectly, only over TCP, or not at all."),
        ("meshnode_round_trip_seconds", "Smoothed round-trip times to live members: median and maximum."),
        ("meshnode_rumors_waiting", "Gossip updates waiting to be sent."),

        ("meshnode_datagrams_received_total", "Datagrams received."),
        ("meshnode_datagrams_sent_total", "Datagrams sent."),
        ("meshnode_datagrams_dropped_total", "Datagrams that the operating system failed to send or receive."),
        ("meshnode_datagram_bytes_received_total", "Bytes of datagrams received, excluding UDP and IP headers."),
        ("meshnode_datagram_bytes_sent_total", "Bytes of datagrams sent, excluding UDP and IP headers."),
        ("meshnode_refused_total", "Datagrams, frames and streams rejected, by reason."),
        ("meshnode_streams", "Open streams to members."),
        ("meshnode_streams_opened_total", "Streams opened to members."),
        ("meshnode_streams_broken_total", "Streams that closed unexpectedly."),
        ("meshnode_stream_bytes_received_total", "Bytes received over streams, handshakes included."),
        ("meshnode_stream_bytes_sent_total", "Bytes sent over streams, handshakes included."),
        ("meshnode_stream_waiting_bytes", "Bytes queued for sending over streams."),
        (
            "meshnode_frames_malformed_total",
            "Frames from members that could not be parsed, due to a version mismatch or a bug."
        ),

        ("meshnode_consensus_refused_total", "Messages from replicas that were ignored, by reason."),

        ("meshnode_messages_accepted_total", "Messages accepted into a mailbox on this node."),
        ("meshnode_messages_processed_total", "Messages consumed."),
        ("meshnode_messages_failed_total", "Messages processed with an error reply."),
        ("meshnode_messages_refused_total", "Messages rejected, by error code."),
        ("meshnode_messages_redelivered_total", "Messages retried after a failed turn."),
        ("meshnode_messages_expired_total", "Messages not run because their deadline had passed."),
        ("meshnode_messages_dead_lettered_total", "Messages that became dead letters."),
        ("meshnode_dead_letters_dropped_total", "Old dead letters evicted by newer ones."),
        ("meshnode_mailbox_depth", "Messages queued on this node, including those being processed."),
        ("meshnode_mailbox_bytes", "Bytes of the messages queued on this node."),
        ("meshnode_replicas_damaged", "Replicas on this node that are stopped because their data cannot be read."),
        ("meshnode_activations", "Actors with a running handler on this node."),
        ("meshnode_requests_waiting", "Requests from this node that are waiting for a response."),
        ("meshnode_turn_seconds", "Time that a handler takes to process a message."),

        ("meshnode_storage_commit_seconds", "Duration of a database write, including fsync."),
        ("meshnode_storage_read_seconds", "Duration of a database read."),
        ("meshnode_storage_group_batches", "Batches that shared one fsync."),
        ("meshnode_storage_writes_waiting", "Write batches waiting for the disk."),
        ("meshnode_storage_reads_waiting", "Reads waiting for the disk."),
        ("meshnode_storage_bytes", "Bytes of the database's files."),

        ("meshnode_host_cpu_cores", "CPUs available to this node within cgroup limits; NaN while unknown."),
        ("meshnode_host_memory_total_bytes", "Total memory of this node within cgroup limits; NaN while unknown."),
        ("meshnode_host_memory_available_bytes", "Memory that is available to this node; NaN while unknown."),
        ("meshnode_host_disk_total_bytes", "Size of the data directory's disk; NaN while unknown."),
        ("meshnode_host_disk_free_bytes", "Free bytes on the data directory's disk; NaN while unknown."),
        ("meshnode_hardware_failures", "Hardware readings that currently fail; status shows why."),
        ("meshnode_gpus", "GPUs that respond."),
        ("meshnode_gpu_memory_total_bytes", "Total memory of a GPU, by driver index."),
        ("meshnode_gpu_memory_free_bytes", "Free memory of a GPU."),
        ("meshnode_gpu_utilization_ratio", "Utilization of a GPU, 0 to 1."),
        ("meshnode_gpu_temperature_celsius", "Temperature of a GPU."),

        ("meshnode_agent_runs_total", "Runs that ended in partitions that this node leads, by agent and status."),
        ("meshnode_agent_run_seconds", "Time from the start of a run to its end, including waits."),
        ("meshnode_agent_runs_executing", "Runs that this node is executing."),
        ("meshnode_agent_steps_total", "Steps that this node executed, by kind and status."),
        ("meshnode_agent_step_seconds", "Duration of a step, by kind."),
        ("meshnode_agent_tokens_total", "Tokens used by the steps of this node, by agent, model and type."),
        ("meshnode_agent_cost_total", "Cost of the steps of this node, in the currency of the models' prices."),
        ("meshnode_agent_spans_total", "Spans that were exported, failed to export, or were dropped by a full queue."),

        ("meshnode_serving_first_token_seconds", "Time from a request for a served model to its first bytes."),
        ("meshnode_serving_queue", "Requests on this node that wait for a replica of a model."),
        ("meshnode_serving_tokens_total", "Tokens generated by the replicas on this node."),
        ("meshnode_serving_failures_total", "Replicas on this node that failed to start, or crashed."),

        ("meshnode_part_delay_seconds", "Response time of a component of the node: gossip, streams, storage."),
        ("process_resident_memory_bytes", "Resident memory of the process."),
        ("process_virtual_memory_bytes", "Virtual memory of the process."),
        ("process_cpu_seconds_total", "CPU time of the process, user and system."),
        ("process_open_fds", "Open file descriptors."),
        ("process_max_fds", "The limit of open file descriptors."),
        ("process_threads", "Threads of the process."),
        ("process_start_time_seconds", "When the process started, in seconds since 1970."),
    ]
}
