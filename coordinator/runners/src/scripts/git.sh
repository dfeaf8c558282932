#!/bin/bash
# git, whose first fetch of the job's own repository starts with the objects of an earlier one. The objects are copied,
# because containers could not follow a link to them.
git=@GIT@
warm=/opt/longshore/git
ref=refs/longshore/warm

[[ " $* " == *' fetch '* && " $* " != *' -C '* && $* != *--filter* && $* != *--git-dir* && ! $GIT_DIR ]] || exec "$git" "$@"
[[ -d .git/objects && ! $(find .git/objects -type f -print -quit) ]] || exec "$git" "$@"
origin=$("$git" config remote.origin.url)
[[ ${origin%.git} == "$LONGSHORE_ORIGIN" ]] || exec "$git" "$@"

# Each depth has its own objects, so that a shallow history never cuts a deeper one short.
case " $* " in
    *' --depth=1 '*) warm+=/shallow ;;
    *' --depth'* | *' --shallow'* | *' --deepen'*) exec "$git" "$@" ;;
    *) warm+=/whole ;;
esac
if [ -s "$warm/tip" ]; then
    cp -r "$warm/files/." .git && "$git" update-ref "$ref" "$(<"$warm/tip")"
fi
"$git" "$@"
status=$?
"$git" update-ref -d "$ref"
if [ "$status" = 0 ] && [ -s "$warm/files/shallow" ]; then
    # Forget the earlier commit, at which a later fetch would stop.
    "$git" update-ref "$ref" FETCH_HEAD && "$git" repack -qadn --window=0 && "$git" prune
    "$git" update-ref -d "$ref"
fi
if [ "$status" = 0 ]; then
    rm -rf "$warm" && mkdir -p "$warm/files" && cp -rl .git/objects "$warm/files" &&
        { [ ! -e .git/shallow ] || cp .git/shallow "$warm/files"; } &&
        "$git" rev-parse --quiet --verify "$GITHUB_SHA^{commit}" >"$warm/tip"
fi 2>/dev/null
exit "$status"
