# The keys that configure a container. The containers are created, and never started.
services:
  limited:
    image: example
    annotations: [com.example.team=shop]
    blkio_config:
      device_read_bps: [{ path: /dev/loop0, rate: 1mb }]
      device_write_iops: [{ path: /dev/loop0, rate: 100 }]
    cap_add: [net_admin]
    cap_drop: [MKNOD]
    cpu_shares: 512
    cpus: 0.3
    cpuset: "0"
    dns: 192.0.2.53
    dns_opt: [ndots:2]
    dns_search: [example.test]
    domainname: example.test
    entrypoint: []
    extra_hosts: ["node:host-gateway", "other=192.0.2.1"]
    group_add: [44, log]
    hostname: limited
    init: true
    isolation: default
    mem_limit: 64m
    mem_reservation: 32m
    memswap_limit: 96m
    oom_score_adj: 100
    pids_limit: 50
    read_only: true
    security_opt: ["no-new-privileges:true", "seccomp=seccomp.json"]
    shm_size: 128mb
    stdin_open: true
    stop_grace_period: 20s
    stop_signal: SIGINT
    storage_opt: { size: 1g }
    sysctls: { net.core.somaxconn: 1024 }
    tmpfs: [/tmp, "/run:size=1m", "/cache:uid=33,mode=0700,exec"]
    tty: true
    ulimits: { nproc: 512, nofile: { soft: 1024, hard: 2048 } }
    user: "33:34"
    working_dir: /srv
  reserved:
    image: example
    entrypoint:
    deploy:
      resources:
        limits: { cpus: 0.5, memory: 64M, pids: 20 }
        reservations: { cpus: "0.1", memory: 16M }
  wide:
    image: example
    cgroup: host
    cgroup_parent: example
    cpu_period: 50000
    cpu_quota: 25000
    device_cgroup_rules: ["c 188:* rmw"]
    devices:
      - /dev/zero:/dev/blank:r
      - { source: /dev/full, target: /dev/full, permissions: rw }
    entrypoint: ""
    ipc: host
    pid: host
    privileged: true
    security_opt: ["apparmor:unconfined", "label:disable", "systempaths=unconfined"]
    userns_mode: host
    uts: host
