version: "3.9"
services:
  db:
    image: busybox:latest
    command: sh -c "echo row > /data/row && sleep 1 && touch /tmp/ready && exec httpd -f -p 5432 -h /data"
    healthcheck:
      test: ["CMD", "test", "-e", "/tmp/ready"]
      interval: 1s
      retries: 30
    volumes: ["rows:/data"]
    networks:
      back:
        aliases: [database]
  cache:
    image: busybox:latest
    command: sleep 1000
    networks: [back]
    tmpfs: [/cache]
    init: true
  api:
    image: busybox:latest
    command: sh -c "wget -qO /tmp/row http://database:5432/row && exec httpd -f -p 80 -h /tmp"
    depends_on:
      db: { condition: service_healthy }
      cache: { condition: service_started }
    environment:
      MODE: "${MODE:-test}"
    networks: [back, front]
    init: true
  web:
    image: busybox:latest
    command: sh -c "until wget -qO- http://api/row; do sleep 1; done; exec sleep 1000"
    depends_on: [api]
    networks: [front]
    ports: ["18080:80"]
    restart: unless-stopped
    init: true
  worker:
    image: busybox:latest
    command: sh -c "echo working; exec sleep 1000"
    networks: [back]
    restart: always
    init: true
  tool:
    image: busybox:latest
    command: echo tool
    profiles: [tools]
    networks: [back]
networks:
  front: {}
  back:
    internal: true
volumes:
  rows: {}
