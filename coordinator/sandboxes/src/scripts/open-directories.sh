# shellcheck shell=bash
# Lets E2B's default user write at home and in /code, and install programs in /usr/local. There only directories change:
# a file with a new mode would be copied into the template's layer, and /usr/local may hold gigabytes.
mkdir -p /code /home/user /usr/local/bin
if command -v find >/dev/null; then
    find /code /usr/local -type d ! -perm -777 -exec chmod a+rwx {} +
    find /home/user -user 0 -exec chown -h "user:$(id -g user)" {} +
else
    shopt -s globstar dotglob
    for directory in /code/**/ /usr/local/**/; do [ -L "${directory%/}" ] || chmod a+rwx "$directory"; done
    chown -R -h "user:$(id -g user)" /home/user
fi
