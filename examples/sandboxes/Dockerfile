# An image for the template `base`, with what E2B's clients take for granted:
#   docker build -t sandbox-base examples/sandboxes
#   longshore up --sandbox-image sandbox-base
FROM python:3.15-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl git procps sudo \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --create-home --shell /bin/bash user \
    && mkdir /code \
    && find /code /usr/local -type d -exec chmod a+rwx {} + \
    && echo 'user ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/user
USER user
WORKDIR /home/user
