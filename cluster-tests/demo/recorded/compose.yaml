# The project whose deployment script/record records.
name: shop
services:
  web:
    build: .
    init: true
    depends_on: [db]
    pre_start:
      - command: [sh, /app/migrate.sh]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1/"]
      interval: 1s
    deploy:
      replicas: 2
      labels:
        shoal.http: shop.test:80
  worker:
    build: .
    init: true
    command: [sleep, 1d]
  db:
    image: base:1
    init: true
    command: [sleep, 1d]
