version: "3.9"
services:
  web:
    image: docker.io/library/busybox
    command: httpd -f -h /www
    ports: ["8092:80"]
    volumes: ["data:/data"]
    secrets: [password]
    deploy:
      replicas: 2
      update_config: { order: start-first }
      resources:
        limits: { memory: 64M }
  worker:
    image: busybox:latest
    command: sleep 3600
    depends_on: [web]
    deploy: { mode: global }
secrets:
  password: { external: true }
volumes:
  data:
