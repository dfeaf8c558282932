# shellcheck shell=bash
# start KIND [ARGUMENT...]: becomes the runner program. The arguments are those of agent.cjs.
cd /opt/longshore/runner || exit
echo "$HOME" >../home
registration=$LONGSHORE_REGISTRATION
config=${LONGSHORE_CONFIG:-}
config_without_agent=${LONGSHORE_CONFIG_WITHOUT_AGENT:-}
unset LONGSHORE_REGISTRATION LONGSHORE_CONFIG LONGSHORE_CONFIG_WITHOUT_AGENT
if [ "$1" = github ]; then
    export ACTIONS_RUNNER_INPUT_JITCONFIG=$registration ACTIONS_RUNNER_ACTION_ARCHIVE_CACHE=/opt/longshore/actions
    # run.sh would hide the program's failures.
    exec bin/Runner.Listener run
fi
# The agent prints a line when it listens.
read -r < <(exec node ../agent.cjs "${@:2}") || config=$config_without_agent
echo "$registration" >.runner
echo "${config//@HOME@/$HOME}" >config.yaml
exec ./runner daemon --config config.yaml
