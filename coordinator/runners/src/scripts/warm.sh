# shellcheck shell=bash
# Copies warm directories between sandboxes, as root. The lists `kept` (in the layer) and `changed` (by a job) have a
# line "CHECKSUM PATH" for each directory.
cd /opt/longshore || exit
shopt -s nullglob

logins=(
    .git/config .git-credentials '.cargo/credentials*' '.m2/settings*.xml' .gradle/gradle.properties .docker/config.json
    huggingface/{token,stored_tokens} composer/auth.json pypoetry/auth.toml gh/hosts.yml NuGet/NuGet.Config
    '.git/modules/*/config'
)

# survey DIRECTORY...: writes the list `changed`, and prints its checksum unless it is empty.
# Times are ignored, because caches touch what they use.
survey() {
    local home path sum
    home=$(<home)
    # A cache is kept by default only if its tool finds files by a hash of their content, which it gets from elsewhere:
    # npm's packages without their index, and the actions of GitHub's runner, by commit.
    printf '%s\n' "$home/.npm/_cacache/content-v2" "$PWD"/actions/* "${@/#\~/$home}" | sort -u | while read -r path; do
        [[ -d $path && ! -L $path ]] || continue
        find "$path" ! -type d ! -path '*/.git/config' -printf '%s %P\n' | sort >listing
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
    local owner path parent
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
    xargs -d '\n' chown -R -h "$owner" <created
    sort --stable --unique --key 2 --output kept packed kept
    rm upload packed created
}

"$@"
