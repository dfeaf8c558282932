# shellcheck shell=bash
# install KIND SHA256 GIT JOB_STARTED JOB_ENDED LINK_WORKSPACES: unpacks the uploaded runner program, and writes our
# scripts.
cd /opt/longshore || exit
[ -z "$2" ] || echo "$2  upload" | sha256sum --check --quiet
mkdir runner bin act actions
if [ "$1" = github ]; then
    tar --extract --gzip --no-same-owner --file upload --directory runner
    ls runner/bin/Runner.Listener >/dev/null
else
    install upload runner/runner
    runner/runner --version
fi
rm upload
if git=$(command -v git); then
    echo "${3/@GIT@/$git}" >bin/git
    chmod +x bin/git
fi
echo "$4" >job-started.sh
echo "$5" >job-ended
echo "$6" >link-workspaces
chmod +x job-ended link-workspaces
# A job's container may have any user.
mkdir --mode 777 work
touch kept
