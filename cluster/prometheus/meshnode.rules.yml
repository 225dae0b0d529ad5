# Alerts of a mesh. Tested with promtool: meshnode.rules.test.yml beside it.
groups:
  - name: meshnode
    rules:
      # A member without replicas may sleep. Give its target the label `sleeps: "true"` if it may do so for over 15 days.
      - alert: MeshnodeDown
        expr: up{job="meshnode", sleeps!="true"} == 0 unless on (job, instance) last_over_time(meshnode_without_replicas[15d]) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Check its log. `meshnode status` on another member shows whether the mesh still sees it."

      - alert: MeshnodeMemberDead
        expr: max by (job, namespace, member) (meshnode_member_missing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has been missing for longer than a restart takes"
          description: "`meshnode status --why {{ $labels.member }}` shows what happened. Start it, or evict it if it is gone for good."

      - alert: MeshnodeNotBootstrapped
        expr: max by (job, namespace) (meshnode_bootstrapped unless meshnode_without_replicas == 1) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "the mesh has not formed, so it takes no work"
          description: "`meshnode status` says what it waits for."

      - alert: MeshnodeViewsDiffer
        expr: >-
          max(meshnode_members{state="alive"} unless on (job, instance) meshnode_without_replicas == 1)
          - min(meshnode_members{state="alive"} unless on (job, instance) meshnode_without_replicas == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "members disagree on which are alive: the network is partitioned, or a node receives no traffic"
          description: "Compare `meshnode status` of two nodes, then run `meshnode doctor` on both."

      - alert: MeshnodeUDPBlocked
        expr: meshnode_members_stream_only > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "UDP is blocked between {{ $labels.instance }} and {{ $value }} members"
          description: "These members are reachable only over TCP. `meshnode doctor` names them, the direction and the port."

      - alert: MeshnodeLinkBroken
        expr: meshnode_links_broken > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} live members directly"
          description: "`meshnode status` names the link and its relay. Check the firewalls and routes between the two machines."

      - alert: MeshnodeClockOff
        expr: abs(meshnode_clock_error_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "The node uses the mesh's time instead. Synchronize the members' clocks with NTP."

      - alert: MeshnodeUnhealthy
        expr: meshnode_local_health > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is too slow to detect failures reliably (local health {{ $value }} of 7)"
          description: "The machine is overloaded, or loses packets: CPU, `meshnode_datagrams_dropped_total`, `meshnode doctor`."

      - alert: MeshnodeMailboxGrows
        expr: min_over_time(meshnode_mailbox_depth[15m]) > 100 and delta(meshnode_mailbox_depth[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait on {{ $labels.instance }}, and they arrive faster than they are processed"
          description: "`meshnode actors` shows where; a handler is too slow, hangs, or cannot start."

      - alert: MeshnodeMessagesLost
        expr: increase(meshnode_messages_dead_lettered_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has new dead letters: their handler failed repeatedly"
          description: "The node's log names them and the reason."

      - alert: MeshnodeReplicasFailing
        expr: max by (job, namespace) (meshnode_serving_failing) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} workers or models cannot start, or keep crashing"
          description: "`meshnode status` names them, and `meshnode logs --all` has their output."

      - alert: MeshnodeRunsStalled
        expr: sum by (agent) (meshnode_runs_stalled) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} runs of {{ $labels.agent }} do not fit its code"
          description: "`meshnode runs list --stalled` shows what differs. Attach the earlier code. `meshnode runs show` says what a retry would repeat."

      - alert: MeshnodeRunsWaiting
        expr: >-
          sum by (job, namespace, agent) (meshnode_runs_waiting{reason="capacity"}) > 0
          and max by (job, namespace, agent) (meshnode_runs_waiting_oldest_seconds{reason="capacity"}) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} runs of {{ $labels.agent }} wait for a worker or a node, the oldest for over 5 minutes"
          description: "`meshnode workers` shows the workers and their load. Start one, or add more."

      - alert: MeshnodeRunsFailing
        expr: >-
          sum by (job, namespace, agent) (increase(meshnode_agent_runs_total{status="failed"}[10m])) >= 5
          and sum by (job, namespace, agent) (increase(meshnode_agent_runs_total{status="failed"}[10m]))
          >= sum by (job, namespace, agent) (increase(meshnode_agent_runs_total[10m])) / 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "at least half of the recent runs of {{ $labels.agent }} have failed"
          description: "`meshnode runs list --status failed` lists them."

      # Three skips. increase() extrapolates, so two can come out as a little more than 2.
      - alert: MeshnodeScheduleSkipping
        expr: sum by (job, namespace, schedule) (increase(meshnode_schedule_skips_total[3h])) > 2.5
        labels: {severity: warning}
        annotations:
          summary: "the schedule {{ $labels.schedule }} keeps skipping due times, because its last run is still open"
          description: "`meshnode status` names that run while it is open. Cancel it, or change the schedule's interval or overlap."

      - alert: MeshnodePartitionsLeaderless
        expr: max by (job, namespace) (meshnode_partitions_leaderless) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "at least {{ $value }} partitions have no leader, so their data is unavailable"
          description: "Start the nodes that `meshnode partitions --lacking` names."

      - alert: MeshnodePartitionsUnderreplicated
        expr: sum by (job, namespace) (meshnode_partitions_underreplicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions lack a replica"
          description: "`meshnode partitions --lacking` lists them. Start or replace the missing node."

      - alert: MeshnodeMemoryShort
        expr: meshnode_memory_spare_bytes < 128 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is low on memory"
          description: "The node refuses new work once `meshnode_memory_spare_bytes` is negative. Add memory, or lower --max-runs."

      - alert: MeshnodeCertificateExpiring
        expr: meshnode_certificate_expiry_seconds < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the TLS certificate of {{ $labels.instance }} expires within 14 days, or has expired"
          description: "Replace the files of --tls-cert and --tls-key. The node loads them without a restart."

      - alert: MeshnodeWorkersFrozen
        expr: meshnode_workers_frozen > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} workers on {{ $labels.instance }} do not answer, and get no new runs"
          description: "`meshnode workers` names them. Look for a blocking call in an async handler."

      - alert: MeshnodeReplicaDamaged
        expr: meshnode_replicas_damaged > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and stopped"
          description: "`meshnode doctor` on that node names the first one and the fix."

      - alert: MeshnodeDiskShort
        expr: meshnode_host_disk_free_bytes / meshnode_host_disk_total_bytes < 0.10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          description: "Below 5 % (at least 32 MiB, at most 512) the node refuses new work."

      - alert: MeshnodeDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(meshnode_storage_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "one write in a hundred on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every acknowledgement waits for one write with its fsync."

      - alert: MeshnodePacketsRefused
        expr: sum by (instance, reason) (rate(meshnode_refused_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses packets: {{ $labels.reason }}"
          description: "A wrong key, a clone of a node, or garbage from outside; the log names the source."

      - alert: MeshnodeFilesShort
        expr: process_open_fds{job="meshnode"} / process_max_fds{job="meshnode"} > 0.8
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its descriptors"
          description: "LimitNOFILE= in the unit. A database that cannot open a file stops the process."

      # The age is +Inf if there has never been a backup.
      - alert: MeshnodeBackupOld
        expr: min by (job, namespace) (meshnode_backup_age_seconds) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the mesh has no backup from the last 26 hours"
          description: "Read the log of meshnode-backup.service or of the CronJob, or set one of them up."

      - alert: MeshnodePaused
        expr: max by (job, namespace) (meshnode_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the mesh is still paused after a restore"
          description: "No timer fires and no run executes until `meshnode resume`."

      - alert: MeshnodeVersionsDiffer
        expr: count(count by (version) (meshnode_build_info)) > 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "the mesh has run several versions for six hours"
          description: "Finish the upgrade: `meshnode members` shows the version of each member."
