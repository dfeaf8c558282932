#!/usr/bin/env bash
# Tests the page in headless Chromium, `longshore up`, and the API against its OpenAPI document. Starts RabbitMQ and a
# Docker Engine for that. Arguments go to pytest. With SCREENSHOTS=DIR it writes pictures of the main pages there.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
cd "$root"

"$root/scripts/setup.sh" web
mkdir -p "$target"
services=$(mktemp -d "$target/web-services.XXXX")

stop() {
    "$root/scripts/services.sh" down "$services" || say "some services did not stop; see $services"
    if [ "$1" = 0 ]; then rm -rf "$services"; else say "failed; the services' logs are in $services/log"; fi
}
at_exit stop

# The binary of `make test`. `cargo build` would compile it again, with other features of its dependencies.
in_group cargo test --workspace --locked --no-run --test cli
"$root/scripts/services.sh" up "$services" --only rabbitmq,docker-1 --while $$
load_env "$services/env"
DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1 "$root/scripts/base-image.sh" test

export LONGSHORE_BINARY=$target/debug/longshore PYTHONDONTWRITEBYTECODE=1
in_group "$cache/web/bin/pytest" -p no:cacheprovider -p no:schemathesis -p no:hypothesispytest tests/web "$@"
