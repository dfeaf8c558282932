#!/bin/sh
# Runs in a job's container, which may have no bash, before the first step. The workspace is a volume there. The job's
# Engine looks for the source of `docker run --volume "$PWD:…"` in the sandbox, so link that path to the volume.
link=/opt/longshore/sandbox$GITHUB_WORKSPACE
umask 0
mkdir -p "${link%/*}" && ln -sfn "/var/lib/docker/volumes/$JOB_CONTAINER_NAME/_data" "$link"
exit 0
