# Each task must report a change in the first run, and none in the second.
- hosts: localhost
  connection: local
  gather_facts: false
  collections: [community.docker]
  tasks:
    - name: image built with the API
      docker_image:
        name: classic
        source: build
        build: { path: ., pull: false }
    - name: image built with buildx
      docker_image_build: { name: buildkit, path: . }
    - name: image tag
      docker_image_tag: { name: classic, repository: ["tagged:1"] }
    - name: volume
      docker_volume:
        name: data
        labels: { a: b }
        driver_options: { type: tmpfs, device: tmpfs, o: size=8m }
        recreate: options-changed
    - name: bridge network
      docker_network:
        name: back
        labels: { a: b }
        attachable: true
        enable_ipv6: true
        driver_options: { com.docker.network.driver.mtu: 1400 }
        ipam_config:
          - subnet: 172.30.0.0/24
            gateway: 172.30.0.254
            iprange: 172.30.0.0/25
            aux_addresses: { router: 172.30.0.2 }
          - subnet: fd00:30::/64
    - name: internal network
      docker_network:
        name: private
        internal: true
        ipam_config: [{ subnet: 172.31.0.0/24 }]
    - name: container with ports and volumes
      docker_container:
        name: web
        image: busybox
        command: httpd -f -h /www
        ports: ["8080:80", "127.0.0.1:8081:80", "8082-8083:82-83/udp", "84", "[::1]:8085:80"]
        exposed_ports: [90, 91/udp]
        volumes: ["data:/data", "{{ playbook_dir }}:/playbook:ro,z", /anonymous, "/writable:rw"]
        comparisons: { "*": strict, env: allow_more_present }
    - name: container with mounts and networks
      docker_container:
        name: mounts
        image: busybox
        command: [sleep, "3600"]
        mounts:
          - { type: volume, source: other, target: /other/, no_copy: true, labels: { a: b } }
          - { type: bind, source: "{{ playbook_dir }}", target: /playbook, propagation: rprivate }
          - {
              type: bind,
              source: /etc/passwd,
              target: /users,
              read_only: true,
              consistency: cached,
            }
          - { type: tmpfs, target: /memory, tmpfs_size: 1M, tmpfs_mode: "1770" }
        tmpfs: ["/run:rw,size=1m", /scratch]
        volumes_from: ["web:ro"]
        networks:
          - name: back
            aliases: [one, two]
            ipv4_address: 172.30.0.10
            ipv6_address: fd00:30::10
            mac_address: 02:42:ac:1e:00:0a
            links: ["web:site"]
          - name: private
    - name: container with process settings and limits
      docker_container:
        name: settings
        image: busybox:latest
        entrypoint: [sleep]
        command: ["3600"]
        env: { A: b, EMPTY: "" }
        labels: { a: b }
        hostname: host
        domainname: example.test
        user: nobody
        groups: [root, "70"]
        working_dir: /tmp
        init: true
        interactive: true
        tty: true
        read_only: true
        restart_policy: on-failure
        restart_retries: 3
        stop_signal: SIGINT
        stop_timeout: 1
        capabilities: [net_admin, CAP_SYS_TIME]
        cap_drop: [MKNOD]
        security_opts: ["no-new-privileges:true", "label=type:spc_t", "label:level:s0:c1,c2"]
        devices: ["/dev/null:/dev/other:rw", /dev/zero]
        dns_servers: [127.0.0.1]
        dns_search_domains: [example.test]
        dns_opts: ["ndots:2"]
        etc_hosts: { db: 172.30.0.9, gateway: host-gateway }
        sysctls: { net.ipv4.ip_forward: "1" }
        ulimits: ["nofile:512:1024"]
        links: ["web:site"]
        log_driver: json-file
        log_options: { max-size: 1m }
        healthcheck:
          { test: [CMD, "true"], interval: 30s, timeout: 5s, retries: 2, start_period: 1s }
        memory: 64M
        memory_swap: 128M
        memory_reservation: 32M
        cpus: 0.5
        cpu_shares: 512
        pids_limit: 100
        shm_size: 8M
        oom_score_adj: 10
        ipc_mode: shareable
        runtime: runc
    - name: container in the namespaces of another
      docker_container:
        name: sidecar
        image: busybox
        command: sleep 3600
        network_mode: container:settings
        pid_mode: container:settings
        container_default_behavior: compatibility
    - name: file in a container
      docker_container_copy_into:
        { container: web, content: page, container_path: /www/index.html, mode: 420 }
    - name: Compose project
      docker_compose_v2: { project_src: ., project_name: project, pull: never }
    - name: swarm
      docker_swarm:
        advertise_addr: "{{ address }}"
        name: default
        labels: { a: b }
        task_history_retention_limit: 3
        snapshot_interval: 5000
        keep_old_snapshots: 1
        log_entries_for_slow_followers: 400
        election_tick: 20
        heartbeat_tick: 2
        dispatcher_heartbeat_period: 10000000000
        node_cert_expiry: 3888000000000000
    - name: node labels
      docker_node:
        hostname: "{{ lookup('pipe', 'hostname') }}"
        labels: { zone: a }
    - name: overlay network
      docker_network:
        name: front
        driver: overlay
        scope: swarm
        attachable: true
        labels: { a: b }
        ipam_config: [{ subnet: 10.30.0.0/24 }]
    - name: secret
      docker_secret: { name: password, data: example, labels: { a: b } }
    - name: config
      docker_config:
        { name: settings, data: "{{ '{{ .Service.Name }}' }}", template_driver: golang }
    - name: service with defaults
      docker_swarm_service: { name: plain, image: busybox, command: sleep 3600 }
    - name: job
      docker_swarm_service: { name: job, image: busybox, command: "true", mode: replicated-job }
    - name: service with settings
      docker_swarm_service:
        name: api
        image: busybox:latest
        command: httpd
        args: [-f, -h, /www]
        replicas: 2
        env: { A: b }
        labels: { a: b }
        container_labels: { c: d }
        hostname: api
        user: root
        groups: ["70"]
        working_dir: /tmp
        init: true
        tty: true
        read_only: true
        stop_signal: SIGINT
        stop_grace_period: 1s
        cap_add: [NET_ADMIN]
        cap_drop: [CAP_MKNOD]
        sysctls: { net.ipv4.ip_forward: "1" }
        hosts: { db: 172.30.0.9 }
        dns: [127.0.0.1]
        dns_search: [example.test]
        dns_options: ["ndots:2"]
        endpoint_mode: vip
        networks: [{ name: front, aliases: [backend] }]
        publish:
          - { published_port: 8086, target_port: 80 }
          - { target_port: 81, protocol: udp, mode: host }
        mounts:
          - { type: volume, source: served, target: /served, no_copy: true, labels: { a: b } }
          - {
              type: bind,
              source: /etc/passwd,
              target: /users,
              readonly: true,
              propagation: rprivate,
            }
          - { type: tmpfs, source: "", target: /memory, tmpfs_size: 1M, tmpfs_mode: 1016 }
        secrets: [{ secret_name: password, filename: key, uid: "70", mode: 256 }]
        configs: [{ config_name: settings, filename: /settings }]
        healthcheck: { test: [CMD, "true"], interval: 1s, timeout: 5s, retries: 2 }
        logging: { driver: json-file, options: { max-size: 1m } }
        limits: { cpus: 0.5, memory: 64M }
        reservations: { cpus: 0.1, memory: 16M }
        placement:
          constraints: ["node.labels.zone == a"]
          preferences: [{ spread: node.labels.zone }]
          replicas_max_per_node: 2
        restart_config: { condition: on-failure, delay: 1s, max_attempts: 3, window: 10s }
        update_config: { parallelism: 2, delay: 1s, order: start-first, max_failure_ratio: 0.5 }
        rollback_config: { parallelism: 1, monitor: 2s, failure_action: continue }
    - name: stack
      docker_stack: { name: shop, compose: [stack.yaml], resolve_image: never }
