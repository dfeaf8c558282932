#!/bin/sh
# Gitea's runner gives each job's workspace another path. A cached virtual environment or build directory has the path
# of the job that saved it, which must lead here. This also runs in a job's own container, which may have no bash.
list=/opt/longshore/cache/workspaces
echo "$GITHUB_WORKSPACE" >>"$list"
while read -r earlier; do
    [ -e "$earlier" ] || { mkdir -p "${earlier%/*}" && ln -s "$GITHUB_WORKSPACE" "$earlier"; }
done <"$list"
exit 0
