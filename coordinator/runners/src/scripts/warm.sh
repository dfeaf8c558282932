# shellcheck shell=bash
# Copies warm directories between sandboxes, as root. The lists `kept` (in the layer) and `changed` (by a job) have a
# line "CHECKSUM PATH" for each directory.
cd /opt/longshore || exit
shopt -s nullglob

in_home=(
    .cache/{pip,uv,pypoetry/cache,pypoetry/artifacts,yarn,go-build,ccache,sccache,composer,ms-playwright}
    .npm/_cacache .yarn/berry/cache .local/share/pnpm/store .cargo/{registry,git/db} .ccache .m2/repository
    .gradle/{caches/modules-2,wrapper} go/pkg/mod .nuget/packages
)
logins=(
    .git/config .git-credentials '.cargo/credentials*' '.m2/settings*.xml' .gradle/gradle.properties .docker/config.json
    huggingface/{token,stored_tokens} composer/auth.json pypoetry/auth.toml gh/hosts.yml NuGet/NuGet.Config
    '.git/modules/*/config'
)

# The tools that this job has downloaded and then left alone. A Python with this job's packages would let later jobs
# pass without installing them.
new_tools() {
    local marker tool
    for marker in /opt/hostedtoolcache/*/*/*.complete; do
        tool=${marker%.complete}
        [[ $marker -nt home && -d $tool ]] || continue
        [[ $(find "$tool" -name __pycache__ -prune -o ! -type d -cnewer "$marker" -print -quit) ]] || dirname "$tool"
    done
}

# The actions that Gitea's runner has cloned. It reuses a clone only if that still knows its origin.
cloned_actions() {
    local git
    for git in "$PWD"/act/*/.git; do
        # A reusable workflow is cloned again for each commit.
        [[ $git != *@* ]] || continue
        sed -n 's|^\s*url = \([^@]*\)$|\1|p' "$git/config" >"$git/origin"
        dirname "$git"
    done
}

# survey DIRECTORY...: writes the list `changed`, and prints its checksum unless it is empty.
# Times are ignored, because caches touch what they use.
survey() {
    local home path sum
    home=$(<home)
    {
        printf '%s\n' "${in_home[@]/#/$home/}" "${@/#\~/$home}" "$PWD"/{cache,git/*,actions/*}
        new_tools
        cloned_actions
    } | sort -u | while read -r path; do
        [[ -d $path && ! -L $path ]] || continue
        # Every job writes these files, which alone must not replace the entries that another job has cached.
        find "$path" ! -type d ! -path '*/.git/config' ! -path "$PWD/cache/bolt.db" ! -path "$PWD/cache/workspaces" \
            -printf '%s %P\n' | sort >listing
        [ -s listing ] || continue
        sum=$(sha256sum <listing)
        grep -qxF "${sum%% *} $path" kept || echo "${sum%% *} $path"
    done >changed
    [ ! -s changed ] || sha256sum <changed
}

# pack LIST: prints an archive of the list and its directories.
pack() {
    local sum path
    while read -r sum path; do
        [ ! -d "$path" ] || echo "$sum $path"
        # Further down, files with these names are parts of packages.
        logins+=("${path#/}"/{.npmrc,.yarnrc.yml,.netrc,.pypirc,.ssh,.aws})
    done <"$1" >packed
    { echo "$PWD/packed" && cut -d ' ' -f 2- packed; } | cut -c 2- |
        tar --create --directory / --format posix "${logins[@]/#/--exclude=}" --verbatim-files-from --files-from -
}

# Replaces the directories that the uploaded archive has. They and their new parents go to the image's user.
unpack() {
    local owner path parent origin
    owner=$(stat -c %u:%g kept)
    tar --extract --file upload --directory / --occurrence opt/longshore/packed
    while read -r _ path; do
        rm -rf "$path"
        parent=$path
        until [ -e "$(dirname "$parent")" ]; do parent=$(dirname "$parent"); done
        mkdir -p "$path"
        echo "$parent"
    done <packed >created
    tar --extract --file upload --directory /
    for origin in act/*/.git/origin; do
        [ -e "${origin%origin}config" ] ||
            printf '[remote "origin"]\nurl = %s\nfetch = +refs/heads/*:refs/remotes/origin/*\n' "$(<"$origin")" >"${origin%origin}config"
    done
    xargs -d '\n' chown -R -h "$owner" <created
    sort --stable --unique --key 2 --output kept packed kept
    rm upload packed created
}

"$@"
