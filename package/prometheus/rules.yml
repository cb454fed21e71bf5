# Alerts on a Shoal swarm. Load it with rule_files in prometheus.yml.
# What managers tell of the whole swarm is taken from the one that leads, so that it counts once.
groups:
  - name: shoal
    rules:
      - alert: SwarmWithoutLeader
        expr: sum(swarm_manager_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The swarm has no leader
          description: Tasks go on, and nothing can be changed until a majority of the managers is back.
      - alert: SwarmManagerLost
        expr: shoal_raft_peer_active == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not hear another manager"
          description: Start the manager again, or remove it, before the next one is lost.
      - alert: SwarmNodeDown
        expr: shoal_node_ready == 0 and on (instance) swarm_manager_leader == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node_name }} is down"
          description: Its tasks run on other nodes where these have room.
      - alert: SwarmServiceShort
        expr: shoal_service_tasks_running < shoal_service_tasks_wanted and on (instance) swarm_manager_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Service {{ $labels.service_name }} has {{ $value }} tasks that run, and wants more"
          description: "The reasons: shoal service explain {{ $labels.service_name }}"
      - alert: SwarmTaskWaits
        expr: shoal_tasks_longest_wait_seconds > 300 and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "A task has waited {{ $value | humanizeDuration }} for a node"
          description: No node has room for it or fits its constraints.
      - alert: SwarmTasksFail
        expr: increase(shoal_task_failures_total[10m]) > 5 and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "Tasks of {{ $labels.service_name }} fail again and again"
          description: "See docker service ps --no-trunc {{ $labels.service_name }}"
      - alert: SwarmUpdatePaused
        expr: shoal_service_update_paused == 1 and on (instance) swarm_manager_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "The update of {{ $labels.service_name }} stands still after a failure"
          description: Roll it back, or update again with what was wrong put right.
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
          description: The kernel ends it when it needs more.
      - alert: DataRootNearlyFull
        expr: shoal_data_root_available_bytes < 0.1 * shoal_data_root_size_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has less than 10 % of its disk left"
          description: docker system prune removes what nothing uses.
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
