# Alerts for a Shoal swarm. Load this file with rule_files in prometheus.yml.
# Metrics about the whole swarm are taken from the leader, so that each alert fires once.
groups:
  - name: shoal
    rules:
      - alert: SwarmWithoutLeader
        expr: sum(swarm_manager_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The swarm has no leader
          description: Running tasks continue, but nothing can be changed. Start the managers again, or run shoal swarm recover.
      - alert: SwarmManagerLost
        expr: shoal_raft_peer_active == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach another manager"
          description: Start the manager again, or remove it, before the next one is lost.
      - alert: SwarmNodeDown
        expr: shoal_node_ready == 0 and on (instance) swarm_manager_leader == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node_name }} is down"
          description: Its tasks are replaced on other nodes that have capacity.
      - alert: SwarmNodeCondition
        expr: max without (cause, effect) (shoal_node_condition) and on (instance) swarm_manager_leader == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node_name }} has the condition {{ $labels.condition }}"
          description: docker info on a manager names the cause.
      - alert: SwarmServiceShort
        expr: shoal_service_tasks_running < shoal_service_tasks_wanted and on (instance) swarm_manager_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Service {{ $labels.service_name }} has only {{ $value }} running tasks"
          description: "For the reason, run shoal service explain {{ $labels.service_name }}"
      - alert: SwarmTaskWaits
        expr: shoal_tasks_longest_wait_seconds > 300 and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "A task has waited {{ $value | humanizeDuration }} for a node"
          description: No node has capacity for it, meets its constraints or has its volumes.
      - alert: SwarmTasksFail
        expr: increase(shoal_task_failures_total[10m]) > 5 and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "Tasks of {{ $labels.service_name }} fail repeatedly"
          description: "See docker service ps --no-trunc {{ $labels.service_name }}"
      - alert: SwarmServiceCrashLoop
        expr: shoal_service_state{state="crash-loop"} == 1 and on (instance) swarm_manager_leader == 1
        labels: { severity: critical }
        annotations:
          summary: "Service {{ $labels.service_name }} is in a crash loop"
          description: "For the last error, run shoal service explain {{ $labels.service_name }}"
      - alert: SwarmServiceGivenUp
        expr: shoal_service_state{state=~"given-up|failed"} == 1 and on (instance) swarm_manager_leader == 1
        labels: { severity: critical }
        annotations:
          summary: "A task of {{ $labels.service_name }} has failed and is not restarted"
          description: "For the last error, run shoal service explain {{ $labels.service_name }}"
      - alert: SwarmJobSkipsRuns
        expr: shoal_service_skipped_runs > 0 and on (instance) swarm_manager_leader == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Job {{ $labels.service_name }} has not ended, and its scheduled runs are skipped"
          description: "See shoal service explain {{ $labels.service_name }}"
      - alert: SwarmUpdatePaused
        expr: shoal_service_update_paused == 1 and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "The update of {{ $labels.service_name }} is paused after a failure"
          description: Roll it back, or correct the spec and update the service again.
      - alert: VolumeStandbyStale
        expr: shoal_volume_standby_age_seconds > 3 * shoal_volume_standby_interval_seconds and on (instance) swarm_manager_leader == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The standby copy of volume {{ $labels.volume_name }} is {{ $value | humanizeDuration }} old"
          description: "For the reason, run shoal volume inspect {{ $labels.volume_name }}"
      - alert: VolumeMoveStuck
        expr: (shoal_volume_transfer_stalled_seconds > 600 or shoal_volume_transfer_failures >= 3) and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "The move or restore of volume {{ $labels.volume_name }} makes no progress, or fails repeatedly"
          description: "For the reason, run shoal volume inspect {{ $labels.volume_name }}"
      - alert: VolumeBackupOverdue
        expr: shoal_volume_backup_overdue == 1 and on (instance) swarm_manager_leader == 1
        labels: { severity: critical }
        annotations:
          summary: "Volume {{ $labels.volume_name }} has missed two scheduled backups"
          description: "For the reason, run shoal volume inspect {{ $labels.volume_name }}"
      - alert: VolumeBackupFails
        expr: shoal_volume_backup_failed == 1 and on (instance) swarm_manager_leader == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A backup of volume {{ $labels.volume_name }}, or the check of its repository, has failed"
          description: "For the reason, run shoal volume inspect {{ $labels.volume_name }}"
      - alert: VolumeBackupCheckFailed
        expr: shoal_volume_backup_check_failed == 1 and on (instance) swarm_manager_leader == 1
        labels: { severity: critical }
        annotations:
          summary: "The backups of volume {{ $labels.volume_name }} may not restore"
          description: "For the reason, run shoal volume inspect {{ $labels.volume_name }}"
      - alert: HttpProxyNotServing
        expr: shoal_http_proxy_serving == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The HTTP proxy on {{ $labels.instance }} does not serve"
          description: For the reason, run shoal http nodes
      - alert: HttpRouteErrors
        expr: >-
          sum by (route) (rate(shoal_http_responses_total{code="5xx"}[5m]))
          > 0.05 * sum by (route) (rate(shoal_http_responses_total[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.route }} answers more than 5 % of its requests with a 5xx status"
          description: For the requests, run shoal http logs --since 5m
      - alert: CertificateFailing
        expr: shoal_http_certificate_failures > 0 and on (instance) swarm_manager_leader == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.host }} does not get a new certificate"
          description: For the reason, run shoal http ls
      - alert: CertificateExpiresSoon
        expr: shoal_http_certificate_expiry_timestamp_seconds < time() + 7 * 86400 and on (instance) swarm_manager_leader == 1
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.host }} has no certificate that is valid for another week"
          description: For the reason, run shoal http ls
      - alert: ContainersUnhealthy
        expr: shoal_containers_unhealthy > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} containers on {{ $labels.instance }} are unhealthy"
      - alert: ContainerNearMemoryLimit
        expr: container_memory_working_set_bytes{id!="/"} > 0.9 * (container_spec_memory_limit_bytes > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} has used 90 % of its memory limit"
          description: The kernel kills it if it needs more.
      - alert: DataRootNearlyFull
        expr: shoal_data_root_available_bytes < 0.1 * shoal_data_root_size_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has less than 10 % of its disk left"
          description: docker system prune removes unused data.
      - alert: DaemonStalls
        expr: shoal_event_loop_delay_max_seconds > 0.5
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The event loop of shoald on {{ $labels.instance }} stalls for {{ $value | humanizeDuration }}"
          description: Requests and heartbeats are delayed, and a leader can lose its role. Check the node's CPU load and free memory.
      - alert: AuditEntriesLost
        expr: increase(shoal_audit_entries_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          description: Requests continue without being recorded. docker info shows the reason.
