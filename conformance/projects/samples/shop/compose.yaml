# The keys that connect services, and give them images, files and data.
name: sample-shop
x-logging: &logging
  driver: json-file
  options: { max-size: 1m }
services:
  base:
    image: example
    profiles: [template]
    labels: { com.example.tier: back }
  web:
    build: web
    attach: false
    command: serve --port "${PORT}"
    configs: [{ source: settings, target: /etc/settings.ini }]
    container_name: shop-web
    depends_on:
      db: { condition: service_healthy }
      migrate: { condition: service_completed_successfully }
    develop:
      watch: [{ path: web, action: rebuild }]
    env_file: web.env
    environment: [MODE=test, MODE=live, "FORMAT={{.Name}}"]
    expose: [9000]
    label_file: web.labels
    links: ["db:database"]
    logging: *logging
    networks:
      default:
      back: { aliases: [site] }
    platform: linux/amd64
    ports: ["8080:${PORT}", "5353:53/udp"]
    restart: unless-stopped
    secrets: [key]
    volumes: ["./conf:/etc/web:ro", "./uploads:/srv/uploads", "/etc/localtime:/etc/localtime:ro"]
  db:
    extends: base
    profiles: !reset []
    healthcheck: { test: pg_isready, interval: 5s, timeout: 2s, retries: 3, start_period: 10s }
    networks: [back]
    ports: ["127.0.0.1:5432:5432"]
    pull_policy: daily
    restart: on-failure:3
    volumes: ["data:/var/lib/data"]
  migrate:
    image: example
    networks: [back]
    volumes_from: [db]
  worker:
    image: example
    external_links: [other]
    pre_start: [{ command: [prepare] }]
    pull_policy: refresh
    pull_refresh_after: 12h
    scale: 2
    use_api_socket: false
  agent:
    image: example
    network_mode: host
networks:
  back: { internal: true }
volumes:
  data:
secrets:
  key: { file: key.txt }
configs:
  settings: { file: conf/settings.ini }
