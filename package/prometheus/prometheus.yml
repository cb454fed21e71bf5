# Prometheus in a Shoal swarm: it finds the nodes, and the services that ask for it, by itself.
# It runs on a manager, as a user of the group that owns the socket.
global:
  scrape_interval: 15s
rule_files:
  - rules.yml
scrape_configs:
  # Each node's own figures: shoald --metrics-addr :9323
  - job_name: nodes
    dockerswarm_sd_configs:
      - host: unix:///run/shoal/shoal.sock
        role: nodes
    relabel_configs:
      - source_labels: [__meta_dockerswarm_node_address]
        target_label: __address__
        replacement: $1:9323
      - source_labels: [__meta_dockerswarm_node_hostname]
        target_label: instance
  # Tasks of services with the label prometheus.port. Prometheus has to be on one of their networks.
  - job_name: services
    dockerswarm_sd_configs:
      - host: unix:///run/shoal/shoal.sock
        role: tasks
    relabel_configs:
      - source_labels: [__meta_dockerswarm_task_desired_state]
        regex: running
        action: keep
      - source_labels: [__meta_dockerswarm_service_label_prometheus_port]
        regex: .+
        action: keep
      - source_labels: [__meta_dockerswarm_network_ingress]
        regex: "true"
        action: drop
      - source_labels: [__address__, __meta_dockerswarm_service_label_prometheus_port]
        regex: ([^:]+)(?::\d+)?;(\d+)
        target_label: __address__
        replacement: $1:$2
      - source_labels: [__meta_dockerswarm_service_name]
        target_label: service
      - source_labels: [__meta_dockerswarm_task_slot]
        target_label: slot
