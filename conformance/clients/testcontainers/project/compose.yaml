services:
  web:
    build:
      context: .
      args:
        BUILDER: Compose
    init: true
    ports: ["80"]
    volumes: ["data:/data"]
    healthcheck:
      test: wget -qO- http://127.0.0.1
      interval: 500ms
      retries: 60
  client:
    image: busybox
    init: true
    command: sleep 600
    depends_on:
      web:
        condition: service_healthy
volumes:
  data:
