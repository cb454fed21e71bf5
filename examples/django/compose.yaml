# A Django site with a worker, a scheduled job and PostgreSQL.
name: shop

x-app: &app
  image: shop
  environment:
    SITE_HOST: ${SITE_HOST:-shop.test}
  secrets: [db_login, secret_key]

services:
  web:
    <<: *app
    # The worker and the job name the same image, so they get this build too.
    build: .
    depends_on:
      db: { condition: service_healthy }
    # This runs once for each release, with the new image, while the old tasks still serve.
    pre_start:
      - command: [./manage.py, migrate]
    deploy:
      replicas: 2
      restart_policy: { delay: 1s }
      update_config: { order: start-first }
      rollback_config: { order: start-first }
      labels:
        shoal.http: ${SITE_HOST:-shop.test}:8000
        shoal.ready: http://:8000/ready

  worker:
    <<: *app
    command: [./manage.py, worker]
    # The worker needs the tables that the migrations of web create.
    depends_on: [web]
    deploy:
      restart_policy: { delay: 1s }

  report:
    <<: *app
    command: [./manage.py, report]
    deploy:
      mode: replicated-job
      restart_policy: { condition: none }
      labels:
        shoal.schedule: "0 6 * * *"
        shoal.job.timeout: 10m

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_first_password
    # The database does not have db_login, so a new password does not restart it.
    secrets: [db_first_password]
    configs:
      - { source: db_init, target: /docker-entrypoint-initdb.d/init.sql }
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
      shoal.volume.writers: one
      shoal.backup: backups
      shoal.backup.keep: 20,7d,4w,6m

configs:
  db_init: { file: ./init.sql }

secrets:
  db_first_password: { external: true, name: shop_db_first_password }
  db_login: { external: true, name: shop_db_login }
  secret_key: { external: true, name: shop_secret_key }
