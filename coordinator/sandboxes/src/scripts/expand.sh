# shellcheck shell=bash
# Begins the step that expands a recipe's variables. Each variable gets the prefix `v_`, because bash reserves names such
# as UID for itself.
set -e
while IFS= read -r -d '' entry; do
    [[ $entry =~ ^(CI=|HOSTNAME=|LONGSHORE_) || ! $entry =~ ^[A-Za-z0-9_]+= ]] || printf -v "v_${entry%%=*}" %s "${entry#*=}"
done </proc/$$/environ

# report NAME TEXT: a step's value is one line, so the text is percent-encoded.
report() {
    local text=${2//'%'/%25}
    text=${text//$'\n'/%0A}
    printf '%s=%s\n' "$1" "${text//$'\r'/%0D}" >>"$LONGSHORE_OUTPUT"
}
