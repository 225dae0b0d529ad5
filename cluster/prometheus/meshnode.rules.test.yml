# promtool test rules meshnode.rules.test.yml
rule_files: [meshnode.rules.yml]
evaluation_interval: 1m

tests:
  - name: a healthy mesh raises nothing
    interval: 1m
    input_series:
      - {series: 'up{job="meshnode",instance="a"}', values: '1x30'}
      - {series: 'meshnode_members{state="alive",instance="a"}', values: '3x30'}
      - {series: 'meshnode_members{state="alive",instance="b"}', values: '3x30'}
      - {series: 'meshnode_members{state="dead",instance="a"}', values: '0x30'}
      - {series: 'meshnode_members_stream_only{instance="a"}', values: '0x30'}
      - {series: 'meshnode_local_health{instance="a"}', values: '0 1 3 1 0x26'}
      - {series: 'meshnode_mailbox_depth{instance="a"}', values: '200 0 300 0x27'}
      - {series: 'meshnode_host_disk_free_bytes{instance="a"}', values: '50x30'}
      - {series: 'meshnode_host_disk_total_bytes{instance="a"}', values: '100x30'}
      - {series: 'meshnode_build_info{version="1",instance="a"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 30m, alertname: MeshnodeDown}
      - {eval_time: 30m, alertname: MeshnodeMemberDead}
      - {eval_time: 30m, alertname: MeshnodeViewsDiffer}
      - {eval_time: 30m, alertname: MeshnodeUDPBlocked}
      - {eval_time: 30m, alertname: MeshnodeUnhealthy}
      - {eval_time: 30m, alertname: MeshnodeMailboxGrows}
      - {eval_time: 30m, alertname: MeshnodeDiskShort}
      - {eval_time: 30m, alertname: MeshnodeVersionsDiffer}

  - name: a restart is not a death, a death is
    interval: 1m
    input_series:
      - {series: 'meshnode_member_missing{member="c",instance="a"}', values: '0 1 1 0x7 1x20'}
      - {series: 'meshnode_member_missing{member="c",instance="b"}', values: '0 1 1 0x7 1x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: MeshnodeMemberDead}
      - eval_time: 16m
        alertname: MeshnodeMemberDead
        exp_alerts:
          - exp_labels: {severity: warning, member: c}
            exp_annotations:
              summary: "c has been missing for longer than a restart takes"
              description: "`meshnode status --why c` shows what happened. Start it, or evict it if it is gone for good."

  - name: a server that is down is critical, a workstation that sleeps or is cut off is not
    interval: 1m
    input_series:
      - {series: 'up{job="meshnode",instance="a"}', values: '1 0x600'}
      - {series: 'meshnode_without_replicas{job="meshnode",instance="a"}', values: '0 stale'}
      - {series: 'up{job="meshnode",instance="desk"}', values: '1 0x600'}
      - {series: 'meshnode_without_replicas{job="meshnode",instance="desk"}', values: '1 stale'}
      - {series: 'up{job="meshnode",instance="attic",sleeps="true"}', values: '0x600'}
      - {series: 'meshnode_members{job="meshnode",state="alive",instance="b"}', values: '2x30'}
      - {series: 'meshnode_members{job="meshnode",state="alive",instance="laptop"}', values: '1x30'}
      - {series: 'meshnode_without_replicas{job="meshnode",instance="laptop"}', values: '1x30'}
      - {series: 'meshnode_bootstrapped{job="meshnode",instance="laptop"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: MeshnodeViewsDiffer}
      - {eval_time: 20m, alertname: MeshnodeNotBootstrapped}
      - eval_time: 10h
        alertname: MeshnodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: meshnode, instance: a}
            exp_annotations:
              summary: "a does not answer"
              description: "Check its log. `meshnode status` on another member shows whether the mesh still sees it."

  - name: a mesh that does not form
    interval: 1m
    input_series:
      - {series: 'meshnode_bootstrapped{instance="a"}', values: '0x15 1x5'}
      - {series: 'meshnode_without_replicas{instance="a"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: MeshnodeNotBootstrapped
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "the mesh has not formed, so it takes no work"
              description: "`meshnode status` says what it waits for."
      - {eval_time: 18m, alertname: MeshnodeNotBootstrapped}

  - name: a cut mesh, blocked UDP, a slow machine
    interval: 1m
    input_series:
      - {series: 'meshnode_members{state="alive",instance="a"}', values: '3x2 2x20'}
      - {series: 'meshnode_members{state="alive",instance="b"}', values: '3x2 1x20'}
      - {series: 'meshnode_members_stream_only{instance="a"}', values: '0x2 1x20'}
      - {series: 'meshnode_local_health{instance="a"}', values: '0x2 5x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: MeshnodeViewsDiffer
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "members disagree on which are alive: the network is partitioned, or a node receives no traffic"
              description: "Compare `meshnode status` of two nodes, then run `meshnode doctor` on both."
      - eval_time: 10m
        alertname: MeshnodeUDPBlocked
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "UDP is blocked between a and 1 members"
              description: "These members are reachable only over TCP. `meshnode doctor` names them, the direction and the port."
      - eval_time: 10m
        alertname: MeshnodeUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a is too slow to detect failures reliably (local health 5 of 7)"
              description: "The machine is overloaded, or loses packets: CPU, `meshnode_datagrams_dropped_total`, `meshnode doctor`."

  - name: a mailbox that only grows, and a disk that runs full
    interval: 1m
    input_series:
      - {series: 'meshnode_mailbox_depth{instance="a"}', values: '200+10x40'}
      - {series: 'meshnode_host_disk_free_bytes{instance="a"}', values: '8x40'}
      - {series: 'meshnode_host_disk_total_bytes{instance="a"}', values: '100x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: MeshnodeMailboxGrows
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "350 messages wait on a, and they arrive faster than they are processed"
              description: "`meshnode actors` shows where; a handler is too slow, hangs, or cannot start."
      - eval_time: 30m
        alertname: MeshnodeDiskShort
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "8% of the disk of a is free"
              description: "Below 5 % (at least 32 MiB, at most 512) the node refuses new work."

  - name: a link that stays broken and a clock that is behind, but no short break or small error
    interval: 1m
    input_series:
      - {series: 'meshnode_links_broken{instance="a"}', values: '1x10'}
      - {series: 'meshnode_links_broken{instance="b"}', values: '0x5 1 0x4'}
      - {series: 'meshnode_clock_error_seconds{instance="a"}', values: '-90x10'}
      - {series: 'meshnode_clock_error_seconds{instance="b"}', values: '0.3x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: MeshnodeLinkBroken
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a cannot reach 1 live members directly"
              description: "`meshnode status` names the link and its relay. Check the firewalls and routes between the two machines."
      - eval_time: 6m
        alertname: MeshnodeClockOff
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "the clock of a is off by 1m 30s"
              description: "The node uses the mesh's time instead. Synchronize the members' clocks with NTP."

  - name: damage is told at once
    interval: 1m
    input_series:
      - {series: 'meshnode_replicas_damaged{instance="a"}', values: '0 0 2'}
    alert_rule_test:
      - {eval_time: 1m, alertname: MeshnodeReplicaDamaged}
      - eval_time: 2m
        alertname: MeshnodeReplicaDamaged
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "2 replicas on a are damaged and stopped"
              description: "`meshnode doctor` on that node names the first one and the fix."

  - name: stalled runs are summed over the nodes, and a short freeze is no alert
    interval: 1m
    input_series:
      - {series: 'meshnode_runs_stalled{instance="a",agent="refund"}', values: '2x10'}
      - {series: 'meshnode_runs_stalled{instance="b",agent="refund"}', values: '1x10'}
      - {series: 'meshnode_workers_frozen{instance="a"}', values: '0 1 0 2x10'}
    alert_rule_test:
      - {eval_time: 1m, alertname: MeshnodeWorkersFrozen}
      - eval_time: 6m
        alertname: MeshnodeRunsStalled
        exp_alerts:
          - exp_labels: {severity: warning, agent: refund}
            exp_annotations:
              summary: "3 runs of refund do not fit its code"
              description: "`meshnode runs list --stalled` shows what differs. Attach the earlier code. `meshnode runs show` says what a retry would repeat."
      - eval_time: 6m
        alertname: MeshnodeWorkersFrozen
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "2 workers on a do not answer, and get no new runs"
              description: "`meshnode workers` names them. Look for a blocking call in an async handler."

  - name: an old or missing backup is one alert for its mesh, until the next backup
    interval: 1m
    input_series:
      - {series: 'meshnode_backup_age_seconds{job="late",instance="a"}', values: '93000+60x90 5+60x30'}
      - {series: 'meshnode_backup_age_seconds{job="late",instance="b"}', values: '93000+60x90 5+60x30'}
      - {series: 'meshnode_backup_age_seconds{job="never",instance="c"}', values: 'Inf+0x120'}
      - {series: 'meshnode_backup_age_seconds{job="daily",instance="d"}', values: '80000+60x120'}
    alert_rule_test:
      - {eval_time: 50m, alertname: MeshnodeBackupOld}
      - eval_time: 80m
        alertname: MeshnodeBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, job: late}
            exp_annotations: &old
              summary: "the mesh has no backup from the last 26 hours"
              description: "Read the log of meshnode-backup.service or of the CronJob, or set one of them up."
          - {exp_labels: {severity: warning, job: never}, exp_annotations: *old}
      - eval_time: 95m
        alertname: MeshnodeBackupOld
        exp_alerts: [{exp_labels: {severity: warning, job: never}, exp_annotations: *old}]

  - name: a pause that was forgotten
    interval: 1m
    input_series:
      - {series: 'meshnode_paused{job="meshnode",instance="a"}', values: '1x70 0x10'}
    alert_rule_test:
      - {eval_time: 30m, alertname: MeshnodePaused}
      - eval_time: 65m
        alertname: MeshnodePaused
        exp_alerts:
          - exp_labels: {severity: warning, job: meshnode}
            exp_annotations:
              summary: "the mesh is still paused after a restore"
              description: "No timer fires and no run executes until `meshnode resume`."
      - {eval_time: 75m, alertname: MeshnodePaused}

  - name: runs that wait long for a worker, but no queue that moves or waits for a limit
    interval: 1m
    input_series:
      - {series: 'meshnode_runs_waiting{instance="a",agent="refund",reason="capacity"}', values: '2x10'}
      - {series: 'meshnode_runs_waiting_oldest_seconds{instance="a",agent="refund",reason="capacity"}', values: '0+60x10'}
      - {series: 'meshnode_runs_waiting{instance="b",agent="refund",reason="capacity"}', values: '1x10'}
      - {series: 'meshnode_runs_waiting_oldest_seconds{instance="b",agent="refund",reason="capacity"}', values: '9x10'}
      - {series: 'meshnode_runs_waiting{instance="a",agent="busy",reason="capacity"}', values: '900x10'}
      - {series: 'meshnode_runs_waiting_oldest_seconds{instance="a",agent="busy",reason="capacity"}', values: '20x10'}
      - {series: 'meshnode_runs_waiting{instance="a",agent="paced",reason="limit"}', values: '50x10'}
      - {series: 'meshnode_runs_waiting_oldest_seconds{instance="a",agent="paced",reason="limit"}', values: '900x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: MeshnodeRunsWaiting}
      - eval_time: 8m
        alertname: MeshnodeRunsWaiting
        exp_alerts:
          - exp_labels: {severity: warning, agent: refund}
            exp_annotations:
              summary: "3 runs of refund wait for a worker or a node, the oldest for over 5 minutes"
              description: "`meshnode workers` shows the workers and their load. Start one, or add more."

  - name: an agent that mostly fails, but not a few failures or a small share
    interval: 1m
    input_series:
      - {series: 'meshnode_agent_runs_total{agent="refund",status="failed"}', values: '0+2x20'}
      - {series: 'meshnode_agent_runs_total{agent="refund",status="completed"}', values: '0+1x20'}
      - {series: 'meshnode_agent_runs_total{agent="busy",status="failed"}', values: '0+2x20'}
      - {series: 'meshnode_agent_runs_total{agent="busy",status="completed"}', values: '0+50x20'}
      - {series: 'meshnode_agent_runs_total{agent="rare",status="failed"}', values: '0x10 2x10'}
    alert_rule_test:
      - eval_time: 15m
        alertname: MeshnodeRunsFailing
        exp_alerts:
          - exp_labels: {severity: warning, agent: refund}
            exp_annotations:
              summary: "at least half of the recent runs of refund have failed"
              description: "`meshnode runs list --status failed` lists them."

  - name: an hourly schedule that keeps skipping, but not a single skip
    interval: 1m
    input_series:
      - {series: 'meshnode_schedule_skips_total{schedule="report"}', values: '0x59 1x59 2x59 3x59'}
      - {series: 'meshnode_schedule_skips_total{schedule="once"}', values: '0x59 1x179'}
    alert_rule_test:
      - {eval_time: 130m, alertname: MeshnodeScheduleSkipping}
      - eval_time: 190m
        alertname: MeshnodeScheduleSkipping
        exp_alerts:
          - exp_labels: {severity: warning, schedule: report}
            exp_annotations:
              summary: "the schedule report keeps skipping due times, because its last run is still open"
              description: "`meshnode status` names that run while it is open. Cancel it, or change the schedule's interval or overlap."

  - name: partitions without a leader or a replica, but no election or restart
    interval: 1m
    input_series:
      - {series: 'meshnode_partitions_leaderless{instance="a"}', values: '0 9 0 0 4x20'}
      - {series: 'meshnode_partitions_leaderless{instance="b"}', values: '0 9 0 0 3x20'}
      - {series: 'meshnode_partitions_underreplicated{instance="a"}', values: '5x30'}
      - {series: 'meshnode_partitions_underreplicated{instance="b"}', values: '7x30'}
    alert_rule_test:
      - {eval_time: 1m, alertname: MeshnodePartitionsLeaderless}
      - eval_time: 6m
        alertname: MeshnodePartitionsLeaderless
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "at least 4 partitions have no leader, so their data is unavailable"
              description: "Start the nodes that `meshnode partitions --lacking` names."
      - {eval_time: 10m, alertname: MeshnodePartitionsUnderreplicated}
      - eval_time: 16m
        alertname: MeshnodePartitionsUnderreplicated
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "12 partitions lack a replica"
              description: "`meshnode partitions --lacking` lists them. Start or replace the missing node."

  - name: low memory and a certificate near its end, but no node without TLS
    interval: 1m
    input_series:
      - {series: 'meshnode_memory_spare_bytes{instance="a"}', values: '50000000x15'}
      - {series: 'meshnode_memory_spare_bytes{instance="b"}', values: '900000000x15'}
      - {series: 'meshnode_certificate_expiry_seconds{instance="a"}', values: '600000-60x15'}
      - {series: 'meshnode_certificate_expiry_seconds{instance="b"}', values: 'Inf+0x15'}
      - {series: 'meshnode_certificate_expiry_seconds{instance="c"}', values: '5000000-60x15'}
    alert_rule_test:
      - eval_time: 12m
        alertname: MeshnodeMemoryShort
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a is low on memory"
              description: "The node refuses new work once `meshnode_memory_spare_bytes` is negative. Add memory, or lower --max-runs."
      - eval_time: 12m
        alertname: MeshnodeCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "the TLS certificate of a expires within 14 days, or has expired"
              description: "Replace the files of --tls-cert and --tls-key. The node loads them without a restart."

  - name: a worker that cannot start alerts once for the whole mesh
    interval: 1m
    input_series:
      - {series: 'meshnode_serving_failing{instance="a"}', values: '0 1 1 1 1 0'}
      - {series: 'meshnode_serving_failing{instance="b"}', values: '0 1 1 1 1 0'}
    alert_rule_test:
      - {eval_time: 2m, alertname: MeshnodeReplicasFailing}
      - eval_time: 4m
        alertname: MeshnodeReplicasFailing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "1 workers or models cannot start, or keep crashing"
              description: "`meshnode status` names them, and `meshnode logs --all` has their output."
      - {eval_time: 5m, alertname: MeshnodeReplicasFailing}
