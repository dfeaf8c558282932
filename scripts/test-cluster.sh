#!/usr/bin/env bash
# Installs, upgrades and uninstalls the Helm chart, against Kubernetes' API server and controllers. They run on loopback,
# without a node, so no pod starts. Your own clusters are not touched. Arguments go to pytest.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
cd "$root"

stop() { if [ "$1" = 0 ]; then rm -rf "$dir"; else say "failed; the logs are in $dir"; fi; }

"$root/scripts/setup.sh" cluster
mkdir -p "$target"
dir=$(mktemp -d "$target/cluster.XXXX")
at_exit stop

export PATH=$cache/kubernetes/bin:$PATH PYTHONDONTWRITEBYTECODE=1
# cloudcoil brings a plugin for test clusters, which does not load without further packages.
export PYTEST_DISABLE_PLUGIN_AUTOLOAD=1
LONGSHORE_TEST_PORTS="$(free_port) $(free_port) $(free_port)"
export LONGSHORE_TEST_PORTS
in_group "$cache/charts/bin/pytest" -p no:cacheprovider --basetemp "$dir/tests" tests/charts/cluster "$@"
