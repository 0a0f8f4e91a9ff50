# In your copy of the starter, next to the clone of Flock:
#
#     docker build --build-context flock=../flock --tag starter:1.0.0 .
#
# If Cargo.toml names Flock by a git URL, remove the mount of `flock`.

FROM rust:1.100-bookworm AS build
WORKDIR /src/service
COPY . .
# One command builds your service and flockctl, so that they share one build of Flock.
RUN --mount=type=bind,from=flock,target=/src/flock \
    --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/service/target \
    cargo build --release --features ctl --bins --package starter --package flock-actix \
    && install -D target/release/starter /out/starter \
    && install -D target/release/flockctl /out/flockctl

FROM debian:bookworm-slim
# The authorities are for `sslmode=verify-full`, and curl is for the health check.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /out/ /usr/local/bin/
USER 10001:10001
# The nest finds the container's address by itself. You must set FLOCK_STORE and FLOCK_KEY.
ENV WEB=0.0.0.0:8081
ENV FLOCK_BIND=0.0.0.0:7101
ENV FLOCK_PAGE=0.0.0.0:9101
EXPOSE 8081 7101 9101
HEALTHCHECK --interval=5s --start-period=2m CMD ["curl", "--fail", "--silent", "http://127.0.0.1:9101/ready"]
# Without a shell, so that SIGTERM reaches the program.
ENTRYPOINT ["starter"]
