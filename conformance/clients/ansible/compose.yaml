services:
  web:
    image: busybox:latest
    command: httpd -f -h /www
    init: true
    ports: ["8090:80", "127.0.0.1:8091:80"]
    volumes: ["data:/data", "/anonymous"]
    networks: [back]
  worker:
    image: busybox:latest
    command: sleep 3600
    init: true
    depends_on: [web]
networks:
  back:
volumes:
  data:
