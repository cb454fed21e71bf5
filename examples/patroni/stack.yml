# Three PostgreSQL servers with synchronous replication and automatic failover. It needs the etcd example.
services:
  db:
    image: ${PATRONI_IMAGE:-patroni:15}
    hostname: "{{.Service.Name}}-{{.Task.Slot}}"
    init: true
    environment:
      PATRONI_SCOPE: "{{.Service.Name}}"
      PATRONI_NAME: "{{.Service.Name}}-{{.Task.Slot}}"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "{{.Service.Name}}-{{.Task.Slot}}:8008"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "{{.Service.Name}}-{{.Task.Slot}}:5432"
    configs:
      - {source: patroni, target: /etc/patroni.yml}
    secrets: [postgres-password, replication-password, patroni-password]
    volumes:
      - data:/var/lib/postgresql/data
      # Parallel queries need more shared memory than the default of 64 MB.
      - {type: tmpfs, target: /dev/shm, tmpfs: {size: 268435456}}
    networks: [members, etcd]
    stop_grace_period: 1m
    deploy:
      replicas: 3
      labels:
        # Updates and drains wait until PostgreSQL accepts connections. Unlike a health check, this
        # never stops a member during a long recovery.
        shoal.ready: http://:8008/health
      placement:
        max_replicas_per_node: 1
      update_config:
        parallelism: 1
        order: stop-first
        delay: 15s

  primary:
    image: haproxy:3.0
    environment:
      STACK: '{{index .Service.Labels "com.docker.stack.namespace"}}'
    configs:
      - {source: haproxy, target: /usr/local/etc/haproxy/haproxy.cfg}
    networks: [members, clients]
    deploy:
      replicas: 2
      placement:
        max_replicas_per_node: 1

networks:
  members:
    internal: true
  clients:
    internal: true
    attachable: true
  etcd:
    external: true

volumes:
  data:
    name: "{{.Service.Name}}-{{.Task.Slot}}"
    labels:
      shoal.volume: follow
      shoal.volume.writers: one

configs:
  patroni:
    file: ./patroni.yml
  haproxy:
    file: ./haproxy.cfg

secrets:
  postgres-password:
    external: true
  replication-password:
    external: true
  patroni-password:
    external: true
