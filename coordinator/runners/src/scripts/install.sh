# shellcheck shell=bash
# install KIND SHA256 [NAME TEXT]...: unpacks the uploaded runner program, and writes our scripts.
cd /opt/longshore || exit
[ -z "$2" ] || echo "$2  upload" | sha256sum --check --quiet
mkdir runner act actions
if [ "$1" = github ]; then
    tar --extract --gzip --no-same-owner --file upload --directory runner
    ls runner/bin/Runner.Listener >/dev/null
else
    install upload runner/runner
    runner/runner --version
fi
rm upload
shift 2
while [ $# -gt 0 ]; do
    printf %s "$2" >"$1"
    chmod 755 "$1"
    shift 2
done
touch kept
