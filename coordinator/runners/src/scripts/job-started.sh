# shellcheck shell=bash
# Runs before a job's first step: under GitHub's runner, and under Gitea's if the image cannot run agent.cjs.

# Fails a job that has `services` but no Docker. Gitea's runner would run it without them, and say nothing. Its only
# trace of them is that it appends their names to its own no_proxy.
refuse_services() {
    local own names name
    own=$(tr '\0' '\n' <"/proc/$PPID/environ" | sed -n 's/^no_proxy=//p')
    [[ ${no_proxy:-} == "$own",* ]] || return 0
    IFS=, read -ra names <<<"${no_proxy#"$own",}"
    for name in "${names[@]}"; do
        [[ ! $name =~ ^(localhost|127.0.0.1|::1)$ ]] || continue
        echo "::error::The service $name needs Docker, which this job's label or repository does not have."
        exit 1
    done
}

# GitHub's runner reads a cache of actions, but never fills it. Its log names the commits that it has downloaded.
archive_actions() {
    local name commit markers to
    cd /opt/longshore/runner || return
    sed -nE "s#.*Save archive '.*/repos/([^/]+/[^/]+)/tarball/([0-9a-f]{40})'.*#\1 \2#p" _diag/Worker_*.log |
        while read -r name commit; do
            mapfile -t markers < <(find "_work/_actions/$name" -name '*.completed')
            # With two versions of an action, it is not known which has this commit.
            [ "${#markers[@]}" = 1 ] || continue
            to=/opt/longshore/actions/${name/\//_}/$commit.tar.gz
            mkdir -p "${to%/*}"
            tar -czf "$to" -C "${markers[0]%/*}" -- "$(basename "${markers[0]}" .completed)" || rm -f "$to"
        done
}

if [ "${GITEA_ACTIONS:-}" ]; then
    echo "::warning::This job's image lacks Node 16 or newer, so actions/cache keeps nothing for other jobs."
    refuse_services
else
    archive_actions 2>/dev/null || true
fi
