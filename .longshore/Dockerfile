# The toolchains that ci.yaml needs. Debian's own are too old.
FROM python:3.15-bookworm
COPY --from=rust:1.100-bookworm /usr/local/cargo /usr/local/cargo
COPY --from=rust:1.100-bookworm /usr/local/rustup /usr/local/rustup
COPY --from=golang:1.27-bookworm /usr/local/go /usr/local/go
COPY --from=node:26-bookworm /usr/local/bin /usr/local/bin
COPY --from=node:26-bookworm /usr/local/lib/node_modules /usr/local/lib/node_modules
ENV CARGO_HOME=/usr/local/cargo RUSTUP_HOME=/usr/local/rustup PATH=/usr/local/cargo/bin:/usr/local/go/bin:$PATH
