# The service "shop" with Docker Compose: see docs/guides/deploy.md. Build the image with the Dockerfile, and then:
#
#   echo "QUORATE_SECRET=$(quorate secret)" > .env
#   docker compose up --detach
#   docker compose exec shop quorate bootstrap shop:7000      # once in the life of the cluster
#   docker compose up --detach --scale shop=5
#
# Keep at least three containers. Each has a volume without a name, which outlasts "stop" and an update with "up", but not "down".
# An update stops all containers at once, so calls can fail for some seconds.

services:
  shop:
    image: shop:1.0.0
    scale: 3
    environment:
      # Docker resolves the name of a service to all its containers, whether they are healthy or not.
      QUORATE_DISCOVER: shop:7000
      QUORATE_SECRET: ${QUORATE_SECRET:?write the output of "quorate secret" into .env}
      # For commands in a container, for example: docker compose exec shop quorate members
      QUORATE_ENDPOINTS: shop:7000
    volumes: [/data]
    configs: [{ source: revoked, target: /config/revoked }]
    # Each container gets a free port, which "docker compose ps" shows. A proxy in this network can use shop:8080.
    ports: ["127.0.0.1::8080"]
    healthcheck:
      test:
        [
          CMD,
          node,
          --eval,
          "fetch('http://127.0.0.1:7001/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))",
        ]
      interval: 10s
    restart: unless-stopped
    # Covers your longest request, and the time in which a successor receives all data. Most stops take seconds.
    stop_grace_period: 10m

configs:
  # The names of revoked tokens, one per line: see docs/guides/security.md#revoke-a-name.
  revoked: { content: "\n" }
