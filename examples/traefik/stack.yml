# Traefik with certificates from Let's Encrypt. They are on a volume that follows the task, so a
# drain does not request them again.
services:
  traefik:
    image: ${TRAEFIK_IMAGE:-traefik:v3}
    command:
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy
      # Each request gets its own connection, so that canaries and readiness checks apply to it.
      - --serversTransport.maxIdleConnsPerHost=-1
      - --entryPoints.web.address=:80
      - --entryPoints.web.http.redirections.entryPoint.to=websecure
      - --entryPoints.websecure.address=:443
      - --entryPoints.websecure.http.tls.certResolver=acme
      - --certificatesResolvers.acme.acme.email=${ACME_EMAIL:?set ACME_EMAIL to your address}
      - --certificatesResolvers.acme.acme.caServer=${ACME_SERVER:-https://acme-v02.api.letsencrypt.org/directory}
      - --certificatesResolvers.acme.acme.storage=/certificates/acme.json
      - --certificatesResolvers.acme.acme.httpChallenge.entryPoint=web
      - --global.checkNewVersion=false
    ports: ["80:80", "443:443"]
    volumes: [certificates:/certificates]
    networks: [proxy]
    deploy:
      labels:
        # The limited socket also works on workers, so the task can move to any node.
        shoal.api: discover

networks:
  proxy:
    name: proxy

volumes:
  certificates:
    labels:
      shoal.volume: follow
      shoal.volume.writers: one
      shoal.volume.standby: 1h
