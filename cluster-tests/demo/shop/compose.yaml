# A web application as people write it. "shoal stack deploy" builds it and runs it.
services:
  web:
    build: .
    init: true
    environment:
      TASK: "{{.Task.Slot}}"
      NODE: "{{.Node.Hostname}}"
    secrets: [password]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://web/"]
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

secrets:
  password:
    environment: SHOP_PASSWORD
