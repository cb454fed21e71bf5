# A web application as people write it for docker stack deploy.
version: "3.8"

services:
  web:
    image: shop:1
    command: ["sh", "/run/shop/start"]
    environment:
      RELEASE: ${RELEASE:-1}
      TASK: "{{.Task.Slot}}"
      NODE: "{{.Node.Hostname}}"
    configs:
      - source: start
        target: /run/shop/start
    secrets:
      - password
    networks:
      - front
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1/"]
      interval: 500ms
      retries: 20
    deploy:
      replicas: 6
      labels:
        shoal.http: shop.test:80
      update_config:
        parallelism: 2
        order: start-first
        monitor: 500ms
      restart_policy:
        delay: 500ms

  visits:
    image: shop:1
    command: ["sh", "-c", "echo opened >> /data/visits; exec sleep 1d"]
    volumes:
      - visits:/data
    networks:
      - front

networks:
  front:

volumes:
  visits:

configs:
  start:
    file: ./demo-start.sh

secrets:
  password:
    file: ./demo-password.txt
