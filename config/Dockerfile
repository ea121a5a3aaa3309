# From a package, as for a release:
#   scripts/package && docker build --file config/Dockerfile --tag warlock:0.7.0 target/debian
# From source, as compose.yaml does:
#   docker build --file config/Dockerfile --build-arg BUILDER=rust:1.100-bookworm --tag warlock .
#
# Both ways share the first stage, because Docker without BuildKit also runs stages that are unused.
ARG BUILDER=debian:bookworm-slim
FROM $BUILDER AS package
ARG PROFILE=release
WORKDIR /context
COPY . .
RUN if [ ! -f Cargo.toml ]; then exit; fi; \
    command -v cargo || { echo "pass --build-arg BUILDER=rust:1.100-bookworm" >&2; exit 1; }; \
    cargo install --locked --profile "$PROFILE" --root target --path crates/warlock-server \
    && cargo install --locked --profile "$PROFILE" --root target --path crates/warlock-admin \
    && cargo install --locked --profile "$PROFILE" --root target --path crates/warlock-archive \
    && scripts/package --no-archive --programs target/bin \
    && mv target/debian/warlock_*.deb . \
    && rm -r target

FROM debian:bookworm-slim
COPY --from=package /context/warlock_*.deb /
# The user gets a fixed id before the package would choose one, because it owns the volumes.
RUN groupadd --gid 10001 warlock \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/warlock --shell /usr/sbin/nologin warlock \
    && install --directory --owner=warlock --group=warlock --mode=750 /var/lib/warlock \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        ca-certificates systemd-standalone-sysusers /warlock_*.deb \
    && rm -r /warlock_*.deb /var/lib/apt/lists/*
USER 10001:10001
VOLUME /var/lib/warlock
EXPOSE 6379 7379 9379
ENTRYPOINT ["warlockd"]
# Without arguments: a single node, for development.
CMD ["--data_dir=/var/lib/warlock/data", "--client.listen=0.0.0.0:6379", "--http.listen=0.0.0.0:9379"]
