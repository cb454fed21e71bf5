# stack.yml sets the name and the addresses of each member, and entrypoint.sh sets the passwords.
etcd3:
  hosts: etcd-1:2379,etcd-2:2379,etcd-3:2379

restapi:
  listen: 0.0.0.0:8008

postgresql:
  listen: 0.0.0.0:5432
  # Patroni must be able to rename the data directory, so it is not the mount point.
  data_dir: /var/lib/postgresql/data/pgdata
  pgpass: /tmp/pgpass
  use_unix_socket: true
  pg_hba:
    - local all all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256

# These settings apply only to a new cluster. Change them later with `patronictl edit-config`.
bootstrap:
  initdb:
    - encoding: UTF8
    - data-checksums
  dcs:
    # A commit returns only when a second member has it on disk, and only that member can be promoted.
    synchronous_mode: true
    synchronous_mode_strict: true
    # A failover begins when the primary has not renewed its key in etcd for `ttl` seconds.
    ttl: 20
    loop_wait: 2
    retry_timeout: 8
    # While etcd is unavailable, the primary continues if it can reach all other members.
    failsafe_mode: true
    postgresql:
      use_pg_rewind: true
      parameters:
        # A member that returns can catch up if it has missed less than this.
        wal_keep_size: 2GB
