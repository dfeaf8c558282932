# The image of coordinator, worker and command line (docs/guides/install.md).
#
#   docker build --tag longshore:local .
#   docker build --tag longshore:local --build-context binary=target/dist .    with a binary that is built already

# Its Debian must not be older than the one that built the binary.
ARG BASE=debian:trixie-slim

# --build-context replaces this stage by its name.
FROM rust:1.100-slim-trixie AS binary
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/src/target,sharing=locked \
    cargo build --profile dist --locked && cp target/dist/longshore /longshore

FROM $BASE
ARG BASE
# Repositories need git, and ssh for remotes without HTTP. Longshore speaks Git LFS itself.
RUN if ! (command -v git && command -v ssh); then \
        apt-get update && \
        apt-get install --yes --no-install-recommends ca-certificates git openssh-client && \
        rm -rf /var/lib/apt/lists/*; \
    fi
# ssh refuses to run for a user without a name.
RUN echo 'longshore:x:10001:10001::/var/lib/longshore:/bin/sh' >>/etc/passwd && echo 'longshore:x:10001:' >>/etc/group
LABEL org.opencontainers.image.title="Longshore" \
      org.opencontainers.image.description="Runs steps in containers on a fleet of Docker hosts" \
      org.opencontainers.image.version="0.5.0" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0" \
      org.opencontainers.image.base.name="$BASE"
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/longshore/
COPY --from=binary --chmod=755 /longshore /usr/local/bin/longshore

# The chart's user. A worker needs root for the Engine's socket.
USER 10001:10001
# After USER: the directory then belongs to that user, and so does a new volume there.
WORKDIR /var/lib/longshore
# Coordinator and worker use the same port, so that one health check fits both.
ENV LONGSHORE_STATE=/var/lib/longshore \
    LONGSHORE_LISTEN=0.0.0.0:7420 \
    LONGSHORE_METRICS=0.0.0.0:7420
EXPOSE 7420
HEALTHCHECK --interval=10s --timeout=5s --start-period=1m CMD ["longshore", "health"]
ENTRYPOINT ["longshore"]
CMD ["--help"]
