# shellcheck shell=bash
# start KIND: becomes the runner program.
cd /opt/longshore/runner || exit
# This file also records when the job began.
echo "$HOME" >../home
registration=$LONGSHORE_REGISTRATION
config=${LONGSHORE_CONFIG:-}
unset LONGSHORE_REGISTRATION LONGSHORE_CONFIG
[ -z "${LONGSHORE_ORIGIN:-}" ] || PATH=/opt/longshore/bin:$PATH
if [ "$1" = github ]; then
    export ACTIONS_RUNNER_INPUT_JITCONFIG=$registration ACTIONS_RUNNER_ACTION_ARCHIVE_CACHE=/opt/longshore/actions
    [ -z "${LONGSHORE_ORIGIN:-}" ] || export ACTIONS_RUNNER_HOOK_JOB_STARTED=/opt/longshore/job-started.sh
    # run.sh would hide the program's failures.
    exec bin/Runner.Listener run
fi
mkdir -p ../cache
touch ../cache/workspaces
chmod 666 ../cache/workspaces
echo "$registration" >.runner
echo "${config//@HOME@/$HOME}" >config.yaml
exec ./runner daemon --config config.yaml
