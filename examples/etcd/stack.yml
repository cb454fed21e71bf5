# An etcd cluster of three members. Each has its own volume, which follows it when its node is drained.
services:
  etcd:
    image: ${ETCD_IMAGE:-quay.io/coreos/etcd:v3.5.21}
    hostname: "etcd-{{.Task.Slot}}"
    environment:
      ETCD_NAME: "etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/member
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-{{.Task.Slot}}:2379"
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-{{.Task.Slot}}:2380"
      ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
      ETCD_INITIAL_CLUSTER_STATE: ${ETCD_CLUSTER_STATE:-new}
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    volumes: [data:/data]
    networks: [etcd]
    # There is no health check. A task's name resolves only once it is healthy, and a member is
    # healthy only after it has reached the others by name.
    deploy:
      replicas: 3
      placement:
        max_replicas_per_node: 1
      update_config:
        parallelism: 1
        order: stop-first
        delay: 10s

networks:
  etcd:
    name: etcd
    internal: true
    attachable: true

volumes:
  data:
    name: "{{.Service.Name}}-{{.Task.Slot}}"
    labels:
      shoal.volume: follow
      shoal.volume.writers: one
