# shellcheck shell=bash
# Comes before a template's ready command. The SDKs' wait_for_port, wait_for_url and wait_for_process call programs that
# slim images lack. These functions stand in for a missing program, with the arguments that the SDKs pass.

command -v ss >/dev/null || ss() {
    local wanted='' table address state port
    [[ $* =~ :([0-9]+) ]] && wanted=${BASH_REMATCH[1]}
    for table in /proc/net/{tcp,udp}{,6}; do
        [ -r "$table" ] || continue
        while read -r _ address _ state _; do
            # A TCP socket that listens, or a UDP socket without a peer.
            case $table:$state in *tcp*:0A | *udp*:07) port=$((16#${address#*:})) ;; *) continue ;; esac
            [ "${wanted:-$port}" != "$port" ] || echo "${table##*/} LISTEN 0 0 *:$port *:*"
        done <<<"$(<"$table")"
    done
}

command -v pgrep >/dev/null || pgrep() {
    local file name status=1
    [ $# = 1 ] || return 127
    for file in /proc/[0-9]*/comm; do
        read -r name <"$file" && [[ $name =~ $1 ]] && echo "${file//[!0-9]/}" && status=0
    done
    return $status
}

command -v curl >/dev/null || curl() (
    [[ $* =~ ^'-s -o /dev/null -w %{http_code} http://'(([^/:]+):?([0-9]*))/?(.*)$ ]] || exit 127
    exec 3<>"/dev/tcp/${BASH_REMATCH[2]}/${BASH_REMATCH[3]:-80}" || exit
    printf 'GET /%s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n' "${BASH_REMATCH[4]}" "${BASH_REMATCH[1]}" >&3
    read -r _ code _ <&3 && printf %s "${code:0:3}"
)
