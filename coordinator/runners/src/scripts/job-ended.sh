#!/bin/sh
# After a cancel, Gitea's runner would try for a minute to report to a server that has forgotten it.
[ ! -e /opt/longshore/cancelled ] || kill -KILL "$PPID"
