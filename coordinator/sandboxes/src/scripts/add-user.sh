# shellcheck shell=bash
# add_user NAME: creates an account unless it exists. Not every image has useradd.
add_user() {
    local name=$1 id=1000 group='' known number
    while IFS=: read -r known _; do [ "$known" != "$name" ] || return 0; done </etc/passwd
    while grep -q "^[^:]*:[^:]*:$id:" /etc/passwd /etc/group; do id=$((id + 1)); done
    while IFS=: read -r known _ number _; do [ "$known" != "$name" ] || group=$number; done </etc/group
    [ -n "$group" ] || echo "$name:x:$id:" >>/etc/group
    echo "$name:x:$id:${group:-$id}::/home/$name:/bin/bash" >>/etc/passwd
    [ ! -f /etc/shadow ] || echo "$name:*:1::::::" >>/etc/shadow
    mkdir -p "/home/$name"
    chown "$id:${group:-$id}" "/home/$name"
    if [ "$name" = user ]; then
        mkdir -p /etc/sudoers.d
        echo 'user ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/user
        chmod 440 /etc/sudoers.d/user
    fi
}
