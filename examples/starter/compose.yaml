# Three nests and PostgreSQL on one machine. README.md shows how to make the secrets in .env.

x-environment: &environment
  # This server is on the containers' own network, and has no certificate. For any other, add `?sslmode=verify-full`.
  FLOCK_STORE: postgres://starter:${POSTGRES_PASSWORD:?set it in .env}@postgres/starter
  FLOCK_KEY: ${FLOCK_KEY:?set it in .env}
  FLOCK_TOKEN: ${FLOCK_TOKEN:?set it in .env}
  # Jobs that run in a deploy get two thirds of this. For longer ones, raise it together with
  # `stop_grace_period`: attempts of two minutes need 180s and 190s.
  FLOCK_LEAVE_TIMEOUT: 30s
  # Half of `mem_limit` is the budget for awake birds. A quarter is for waiting messages.
  FLOCK_STANDBY_BYTES: 32 MiB

x-nest: &nest
  build:
    context: .
    additional_contexts: { flock: ../flock }
  depends_on:
    postgres: { condition: service_healthy }
  # Docker only marks a stuck nest as unhealthy, and doesn't restart it. Watch the alert FlockThreadBlocked.
  restart: unless-stopped
  mem_limit: 768m
  # 5 s for open requests, FLOCK_LEAVE_TIMEOUT, and a margin. Docker's default is 10 s.
  stop_grace_period: 40s

services:
  nest-1:
    <<: *nest
    environment: { <<: *environment, FLOCK_NEST: nest-1 }
    ports: ["127.0.0.1:8081:8081", "127.0.0.1:9101:9101"]
  nest-2:
    <<: *nest
    environment: { <<: *environment, FLOCK_NEST: nest-2 }
    ports: ["127.0.0.1:8082:8081", "127.0.0.1:9102:9101"]
  nest-3:
    <<: *nest
    environment: { <<: *environment, FLOCK_NEST: nest-3 }
    ports: ["127.0.0.1:8083:8081", "127.0.0.1:9103:9101"]

  postgres:
    image: postgres:15
    environment:
      POSTGRES_USER: starter
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env}
    volumes: ["data:/var/lib/postgresql/data"]
    restart: unless-stopped
    healthcheck:
      # Over TCP, because the server that sets up a new database listens only on its Unix socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=starter]
      interval: 2s
      start_period: 1m

volumes:
  data: {}
