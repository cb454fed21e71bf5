# PostgreSQL with a nightly backup. Its volume follows the task when the node is drained.
services:
  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 2s
      # Recovery after a restore replays the write-ahead log.
      start_period: 5m
      start_interval: 200ms
    stop_signal: SIGINT
    stop_grace_period: 1m

volumes:
  db:
    labels:
      shoal.volume: follow
      # Two servers on one directory would corrupt it, so a second task waits.
      shoal.volume.writers: one
      shoal.backup: offsite
      shoal.backup.schedule: "30 2 * * *"
      shoal.backup.keep: 7d,4w,6m
      shoal.backup.mode: pause

secrets:
  db_password:
    external: true
    name: shop_db_password
