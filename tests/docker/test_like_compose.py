"""The same files under `docker compose` and in a sandbox must look the same from inside."""

import subprocess

from tests.harness import ADMIN, BUSYBOX

FILES = {
    ".env": 'T_FILE=file\nT_SHELL=hidden\nEMPTY=\nexport JOINED="${T_FILE}/$T_SHELL" # note\n',
    "more.env": "T_A=low\r\nT_RAW='$x \\n'\r\nT_LINES=\"a\\nb\"\r\nT_HASH=a#b #c\r\nT_SPACE = a b \r\nT_FILE\r\n",
    "conf/site.conf": "site\n",
    "single.conf": "single\n",
    "Dockerfile": f"""FROM {BUSYBOX} AS wanted
ARG WORD
RUN mkdir /data && echo $WORD >/data/seed && chown -R tester /data
RUN mkdir /other && echo first >/other/seed
COPY start /
ENV T_IMAGE=image T_A=lowest
USER tester
WORKDIR /home/tester
ENTRYPOINT ["sh", "/start"]
CMD ["of image"]
HEALTHCHECK --interval=200ms --retries=100 CMD test -e /tmp/started
FROM wanted
ENV T_WRONG=stage
""",
    "start": '{ printf "[%s]" "$@"; id; pwd; echo $HOME $T_A; } >/tmp/new; mv /tmp/new /tmp/started; exec sleep 600\n',
    "compose.yaml": r"""
x-common: &common
  build: {context: ., target: wanted, args: {WORD: $JOINED}}
  init: true
services:
  main:
    <<: *common
    env_file: more.env
    environment:
      T_A: high
      T_SHELL:
      T_UNSET:
      T_FORMS: ${EMPTY-a} ${EMPTY:-b} ${NONE:-${T_FILE}} ${T_FILE:+c} $$HOME
      T_TRUE: True
      T_FLOAT: 3.10
      T_OCTAL: 022
      T_HEX: 0x1f
      T_YES: yes
      T_SMALL: 0.00001
      T_LARGE: 1234567.5
      T_MIDDLE: 123456.5
      T_ZERO: 0
      T_QUOTED: "022"
    volumes: ["data:/data", "./conf:/conf:ro", "./single.conf:/etc/single.conf"]
    shm_size: 10m
    ulimits: {nofile: 777}
    extra_hosts: ["extra:127.0.0.9"]
    networks: [front]
    depends_on: [words]
  words:
    <<: *common
    command: a "b c" 'd\e' f\ g "h\"i" j#k $$L "m\n" "" $$(o p) 2>q
    user: "1000:5"
    volumes: ["data:/other"]
    working_dir: /new/place
    tmpfs: ["/scratch:size=1m", "/programs:exec"]
    networks: {front: {aliases: [alias]}, back: }
  entry:
    <<: *common
    entrypoint: [sh, /start, own]
    depends_on: {main: {condition: service_healthy}}
    volumes: ["data:/conf"]
    networks: [back]
    read_only: true
    tmpfs: [/tmp]
  alone: {<<: *common, network_mode: none, command: "a && b", user: root, cap_drop: [ALL], cap_add: [cap_chown]}
networks: {front: , back: {internal: true}}
volumes: {data: }
""",
}
LOOK = """
exec 2>/dev/null
cat /tmp/started; id; pwd; umask; export | grep ' T_'; echo "$T_LINES" $HOME $USER
grep . /data/* /conf/* /etc/single.conf; stat -c '%n %u %a' /data /conf . /scratch; touch /conf/x || echo read-only
df /dev/shm /scratch | awk '{ print $2 }'; ulimit -n | grep -x 777
grep -E ' /(scratch|programs) .*noexec' /proc/mounts | cut -d' ' -f2
touch ~/x || echo fixed; grep -E 'Cap(Eff|Bnd):.0*1$' /proc/self/status
for name in main words alias entry extra; do timeout 10 nc $name 1 2>&1 | grep -q refused && echo reaches $name; done
true
"""


def test_every_service_sees_what_it_sees_under_compose(user):
    project = user.write("project", FILES)
    user.env |= {"LONGSHORE_TOKEN": ADMIN, "T_SHELL": "shell"}
    services = ["main", "words", "entry", "alone"]

    def compose(*arguments):
        return subprocess.check_output(["docker-compose", *arguments], cwd=project, env=user.env, text=True)

    try:
        compose("up", "--wait")
        expected = {name: compose("exec", "-T", name, "sh", "-c", LOOK) for name in services}
    finally:
        compose("down", "--volumes")
    assert "reaches alias" in expected["main"] and "reaches entry" not in expected["main"]
    assert "fixed" in expected["entry"] and "CapBnd" in expected["alone"]

    user.coordinator().worker(ADMIN)
    box = user.ok("sandbox", "create", "--compose", project / "compose.yaml", "--network", "none").strip()
    seen = {name: user.ok("sandbox", "exec", f"{box}-{name}", "--", "sh", "-c", LOOK) for name in services}
    user.ok("sandbox", "rm", box)
    user.call("watch", user.last_sandbox()["run"])
    assert "\n".join(seen.values()) == "\n".join(expected.values())
