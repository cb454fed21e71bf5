# The stack of `script/test hosts`. Its image is built by app-root.sh.
services:
  db:
    image: app:latest
    command: [postgres, -D, /data]
    user: postgres
    # As in the official image. PostgreSQL logs "fast shutdown" only for this signal.
    stop_signal: SIGINT
    stop_grace_period: 1m
    volumes: ["data:/data"]
    deploy:
      placement: { constraints: [node.role == worker] }
  web:
    image: app:latest
    command: [sh, -c, "hostname > /www/index.html; exec httpd -f -h /www"]
    hostname: "{{.Node.Hostname}}"
    init: true
    ports: ["8080:80"]
    deploy: { mode: global }
  agent:
    image: app:latest
    command: [httpd, -f, -h, /www]
    init: true
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
    ports: [{ target: 80, published: 8081, mode: host }]
    deploy: { mode: global }
volumes:
  data:
