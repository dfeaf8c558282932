# A default image for the jobs of Actions workflows (docs/guides/actions.md). Longshore adds the runner program.
ARG BASE=debian:trixie
# GitHub's cache service needs buildx 0.21 or newer, and Debian has 0.13.
ARG BUILDX=docker/buildx-bin:latest
FROM $BUILDX AS buildx
FROM $BASE
COPY --from=buildx /buildx /usr/local/libexec/docker/cli-plugins/docker-buildx
# GitHub's runner needs ICU, and Gitea's needs Node. The package lists stay, because workflows expect that.
RUN apt-get update && apt-get install --yes --no-install-recommends \
        build-essential ca-certificates cmake curl docker-cli docker-compose gh git git-lfs gnupg jq \
        '^libicu[0-9]+$' lsb-release nodejs npm openssh-client pkgconf procps python-is-python3 python3-pip \
        python3-venv rsync sudo unzip wget xz-utils zip zstd \
    && apt-get clean
# As on GitHub's own runners, apt asks no questions, pip needs no virtual environment, and `npm -g` no sudo.
RUN useradd --create-home --uid 1001 --shell /bin/bash runner \
    && chown runner /usr/local/bin /usr/local/lib /usr/local/share \
    && printf '%s\n' 'runner ALL=(ALL) NOPASSWD: ALL' 'Defaults env_keep += DEBIAN_FRONTEND' >/etc/sudoers.d/runner \
    && echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/90assume-yes
# By this file `actions/setup-python` chooses its download. It has none for Debian, whose libraries are a little newer.
RUN [ -e /etc/lsb-release ] || echo DISTRIB_RELEASE=24.04 >/etc/lsb-release
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8 PIP_BREAK_SYSTEM_PACKAGES=1 PATH=/home/runner/.local/bin:$PATH
USER runner
