# shellcheck shell=bash
# An S3 server on loopback: moto, which `setup.sh fleet` installs. It keeps objects in memory and accepts any keys.

s3_up() {
    spawn s3 moto_server --host 127.0.0.1 --port "$S3_PORT"
    await_service s3 listening "$S3_PORT" || return 1
    echo "LONGSHORE_TEST_S3=http://127.0.0.1:$S3_PORT" >"$run/env.s3"
}
