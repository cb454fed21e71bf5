# Alerts for a Shoal swarm. Load this file with rule_files in prometheus.yml.
# It is generated from src/features/alerts/model/rules.ts.
groups:
  - name: shoal
    rules:
      - alert: SwarmScaleMetricMissing
        expr: shoal_alert_firing{rule="SwarmScaleMetricMissing"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: Service {{ $labels.subject }} lacks a metric for autoscaling
          description: Run "shoal service explain {{ $labels.subject }}".
      - alert: SwarmUpdateHeld
        expr: shoal_service_state{state="held"} == 1 and on (instance) swarm_manager_leader == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The update of service {{ $labels.service_name }} waits for an operator
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmJobSkipsRuns
        expr: shoal_service_skipped_runs > 0 and on (instance) swarm_manager_leader == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Job {{ $labels.service_name }} has not ended, and its scheduled runs are skipped
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmServiceUnreachable
        expr: shoal_service_state{state="unreachable"} == 1 and on (instance) swarm_manager_leader == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The network policy of service {{ $labels.service_name }} refuses its proxy
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmServiceShort
        expr: shoal_service_tasks_running < shoal_service_tasks_wanted and on (instance) swarm_manager_leader == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Service {{ $labels.service_name }} cannot run all of its tasks
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmUpdateRolledBack
        expr: shoal_alert_firing{rule="SwarmUpdateRolledBack"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: The update of service {{ $labels.subject }} has failed and was rolled back
          description: If the failed tasks ran, read their output with "shoal service logs --since 1h {{ $labels.subject }}". Otherwise correct what their error names. If requests got a 5xx status, list them with "shoal http logs --filter status=5xx --tail 20 {{ $labels.subject }}".
      - alert: SwarmUpdatePaused
        expr: shoal_service_update_paused == 1 and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: The update of service {{ $labels.service_name }} is paused after a failure
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: HttpRouteFailing
        expr: shoal_alert_firing{rule="HttpRouteFailing"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: A site of service {{ $labels.subject }} answers with server errors
          description: Run "shoal http ls".
      - alert: SwarmServiceDown
        expr: shoal_service_tasks_running == 0 and shoal_service_tasks_wanted > 0 and on (instance) swarm_manager_leader == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Service {{ $labels.service_name }} has no running task
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmServiceCrashLoop
        expr: shoal_service_state{state="crash-loop"} == 1 and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: Service {{ $labels.service_name }} is in a crash loop
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmServiceGivenUp
        expr: shoal_service_state{state=~"given-up|failed"} == 1 and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: A task of {{ $labels.service_name }} has failed and is not restarted
          description: Run "shoal service explain {{ $labels.service_name }}".
      - alert: SwarmNodeCondition
        expr: max without (cause, effect) (shoal_node_condition{effect!="block"}) and on (instance) swarm_manager_leader == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node_name }} has a condition
          description: Run "shoal info" on a manager.
      - alert: SwarmNodeBlocked
        expr: max without (cause, effect) (shoal_node_condition{effect="block"}) and on (instance) swarm_manager_leader == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.node_name }} cannot start tasks
          description: Run "shoal info" on a manager.
      - alert: SwarmNodeDown
        expr: shoal_node_ready{availability!="drain"} == 0 and on (instance) swarm_manager_leader == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node_name }} is down
          description: Start the node again. If it is gone for good, run "shoal alert explain {{ $labels.node_name }}".
      - alert: SwarmNodeOutage
        expr: shoal_alert_firing{rule="SwarmNodeOutage"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.subject }} is down
          description: Run "shoal alert explain {{ $labels.subject }}".
      - alert: SwarmManagerLost
        expr: shoal_raft_peer_active == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Manager {{ $labels.peer }} is unreachable
          description: Run "shoal alert explain {{ $labels.peer }}".
      - alert: SwarmMaintenanceStopped
        expr: shoal_alert_firing{rule="SwarmMaintenanceStopped"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: The upgrade or reboot of node {{ $labels.subject }} needs an operator
          description: Run "shoal alert explain {{ $labels.subject }}".
      - alert: SwarmStateRestricted
        expr: shoal_alert_firing{rule="SwarmStateRestricted"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: The swarm refuses updates and new objects
          description: Run "shoal info" on the leader, and free space on the manager that it names.
      - alert: SwarmStateFrozen
        expr: shoal_raft_frozen == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The managers cannot store changes
          description: Run "shoal info" on each manager, and free or repair the disk that it names.
      - alert: SwarmWithoutLeader
        expr: sum(swarm_manager_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The swarm has no leader
          description: Start or reconnect the other managers. Only if they are gone for good, run "shoal swarm recover".
      - alert: SwarmImageCopyMissing
        expr: shoal_alert_firing{rule="SwarmImageCopyMissing"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: An image that no registry has lacks a second copy
          description: Run "shoal info" on a manager.
      - alert: SwarmBackupFails
        expr: shoal_alert_firing{rule="SwarmBackupFails"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: A backup of the swarm has failed or is incomplete
          description: Remove the cause, and run "shoal swarm backup".
      - alert: SwarmBackupOverdue
        expr: shoal_alert_firing{rule="SwarmBackupOverdue"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: The swarm has missed two scheduled backups
          description: Remove the cause, and run "shoal swarm backup".
      - alert: VolumeStandbyStale
        expr: shoal_volume_standby_age_seconds > 3 * shoal_volume_standby_interval_seconds and on (instance) swarm_manager_leader == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The standby copy of volume {{ $labels.volume_name }} is outdated
          description: Run "shoal volume inspect {{ $labels.volume_name }}".
      - alert: VolumeMoveStuck
        expr: (shoal_volume_transfer_stalled_seconds > 600 or shoal_volume_transfer_failures >= 3) and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: The move or restore of volume {{ $labels.volume_name }} makes no progress, or fails repeatedly
          description: Run "shoal volume inspect {{ $labels.volume_name }}".
      - alert: VolumeLost
        expr: shoal_alert_firing{rule="VolumeLost"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: The data of volume {{ $labels.subject }} is unavailable
          description: Run "shoal volume inspect {{ $labels.subject }}".
      - alert: VolumeBackupFails
        expr: shoal_volume_backup_failed == 1 and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: A backup of volume {{ $labels.volume_name }}, or the cleanup of its repository, has failed
          description: Run "shoal volume inspect {{ $labels.volume_name }}".
      - alert: VolumeBackupOverdue
        expr: shoal_volume_backup_overdue == 1 and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: Volume {{ $labels.volume_name }} has missed two scheduled backups
          description: Run "shoal volume inspect {{ $labels.volume_name }}".
      - alert: VolumeBackupCheckFailed
        expr: shoal_volume_backup_check_failed == 1 and on (instance) swarm_manager_leader == 1
        labels:
          severity: critical
        annotations:
          summary: The backups of volume {{ $labels.volume_name }} may not restore
          description: Run "shoal volume inspect {{ $labels.volume_name }}".
      - alert: HttpProxyNotServing
        expr: shoal_http_proxy_serving == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The HTTP proxy on {{ $labels.instance }} does not serve
          description: Run "shoal http nodes".
      - alert: CertificateFailing
        expr: shoal_http_certificate_failures > 0 and on (instance) swarm_manager_leader == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} does not get a new certificate"
          description: Run "shoal http ls".
      - alert: CertificateExpiresSoon
        expr: shoal_http_certificate_expiry_timestamp_seconds < time() + 7 * 86400 and on (instance) swarm_manager_leader == 1
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.host }} has no certificate, or one that expires soon"
          description: Run "shoal http ls".
      - alert: AlertDeliveryFails
        expr: shoal_alert_firing{rule="AlertDeliveryFails"} and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: Alerts do not reach the receiver {{ $labels.subject }}
          description: Correct the cause, and run "shoal alert receiver test {{ $labels.subject }}".
      - alert: SwarmTaskWaits
        expr: shoal_tasks_longest_wait_seconds > 300 and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: A task has waited {{ $value | humanizeDuration }} for a node
          description: No node has capacity for it, meets its constraints or has its volumes.
      - alert: SwarmTasksFail
        expr: increase(shoal_task_failures_total[10m]) > 5 and on (instance) swarm_manager_leader == 1
        labels:
          severity: warning
        annotations:
          summary: Tasks of {{ $labels.service_name }} fail repeatedly
          description: Run "shoal service ps --no-trunc {{ $labels.service_name }}".
      - alert: HttpRouteErrors
        expr: sum by (route) (rate(shoal_http_responses_total{code="5xx"}[5m])) > 0.05 * sum by (route) (rate(shoal_http_responses_total[5m]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.route }} answers more than 5 % of its requests with a 5xx status"
          description: Run "shoal http logs --since 5m".
      - alert: ContainersUnhealthy
        expr: shoal_containers_unhealthy > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} containers on {{ $labels.instance }} are unhealthy"
          description: Run "shoal ps --filter health=unhealthy" on that node.
      - alert: ContainerNearMemoryLimit
        expr: container_memory_working_set_bytes{id!="/"} > 0.9 * (container_spec_memory_limit_bytes > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has used 90 % of its memory limit"
          description: The kernel kills it if it needs more.
      - alert: DataRootNearlyFull
        expr: shoal_data_root_available_bytes < 0.1 * shoal_data_root_size_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has less than 10 % of its disk left"
          description: Run "shoal node df".
      - alert: DaemonStalls
        expr: shoal_event_loop_delay_max_seconds > 0.5
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The event loop of shoald on {{ $labels.instance }} stalls for {{ $value | humanizeDuration }}
          description: Requests and heartbeats are delayed, and a leader can lose its role. Check the node's CPU load and free memory.
      - alert: AuditEntriesLost
        expr: increase(shoal_audit_entries_lost_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          description: Requests continue without being recorded. Run "shoal info" on that node.
