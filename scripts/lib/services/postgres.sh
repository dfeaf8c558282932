# shellcheck shell=bash
# Postgres.

# Debian installs each version's programs into a directory of their own.
postgres_bin() {
    local dirs=(/usr/lib/postgresql/*/bin)
    if [ -x "${dirs[-1]}/postgres" ]; then echo "${dirs[-1]}"; else dirname "$(command -v postgres)"; fi
}

# Whether something listens at this address. The first test shows whether it is Postgres.
postgres_answers() {
    local address=${1#*://}
    [ "$address" ] || return 1
    address=${address##*@} address=${address%%/*}
    [[ $address == *:* ]] || address=$address:5432
    listening "$address"
}

# Postgres refuses to run as root, and its user may not be able to enter this directory. So its data is also mounted
# below /run.
as_postgres() { setpriv --reuid=postgres --regid=postgres --clear-groups -- "$@"; }

postgres_prepare() {
    local home=$data/postgres
    # initdb refuses the files that an interrupted start has left.
    if mountpoint -q "$run/postgres"; then umount "$run/postgres"; fi
    rm -rf "$home"
    mkdir -p "$home" "$run/postgres"
    chown postgres: "$home"
    chmod 700 "$home"
    mount --bind "$home" "$run/postgres"
    # Require a password, so that tests log in as a real coordinator does.
    echo longshore >"$run/postgres.password"
    as_postgres "$(postgres_bin)/initdb" --pgdata="$run/postgres" --username=longshore --no-sync \
        --pwfile="$run/postgres.password" --auth=scram-sha-256 --encoding=UTF8 --locale=C.UTF-8 \
        >>"$log/postgres.log" 2>&1
}

# fsync stays on: a saved transaction must survive a kill, and cost what it costs in production.
postgres_start() {
    local bin
    bin=$(postgres_bin)
    # A killed server leaves its pid file, and the pid may be a zombie's or used again.
    postgres_gone && rm -f "$run/postgres/postmaster.pid"
    spawn postgres setpriv --reuid=postgres --regid=postgres --clear-groups -- "$bin/postgres" -D "$run/postgres" \
        -c port="$POSTGRES_PORT" -c listen_addresses=127.0.0.1 -c unix_socket_directories= -c max_connections=200
    await_service postgres "$bin/pg_isready" --host=127.0.0.1 --port="$POSTGRES_PORT"
}

postgres_gone() { [ -z "$(find /proc/[0-9]*/cwd -maxdepth 0 -lname "$run/postgres" 2>/dev/null)" ]; }

postgres_up() {
    if [ "$LONGSHORE_TEST_POSTGRES" ]; then
        echo "LONGSHORE_TEST_POSTGRES=$LONGSHORE_TEST_POSTGRES" >"$run/env.postgres"
        return
    fi
    postgres_prepare && postgres_start || return 1
    cat >"$run/env.postgres" <<END
LONGSHORE_TEST_POSTGRES=postgres://longshore:longshore@127.0.0.1:$POSTGRES_PORT/postgres
LONGSHORE_TEST_POSTGRES_PID=$(pid_of postgres)
END
}
