"""With `--ca-cert`, this machine's curl, git, Python, Node and Java trust a server inside their own container."""

import json
import re

import pytest

from tests.harness import ADMIN, BUSYBOX, ROOT, certificate, shell
from tests.harness.engines import in_store, newer_programs, snapshots

from .disks import own_host

IMAGE = "longshore-test/tls-clients:latest"
CLIENTS = ["curl", "git", "python", "node", "java"]

# Serves files with a certificate of each authority, and prints which of the clients in its arguments trust it.
CHECK = """#!/usr/bin/python3
import functools, http.server, ssl, subprocess, sys, threading
label, *clients = sys.argv[1:]
wheel = "a-1-py3-none-any.whl"
for authority in ["company", "public", "stranger"]:
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory="/repository")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"/{authority}/server.pem", f"/{authority}/server.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"https://127.0.0.1:{server.server_port}/"
    local = f"-Dmaven.repo.local=/tmp/{authority}"
    commands = {
        "curl": ["curl", "-fsS", url],
        "git": ["git", "ls-remote", url],
        "python": ["python3", "-c", f"import urllib.request as r; r.urlopen('{url}')"],
        "node": ["node", "-e", f"require('https').get('{url}', () => process.exit())"],
        "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", "/", "Get", url],
        "maven": ["/maven/bin/mvn", "-f/pom.xml", "-s/settings.xml", f"-Durl={url}", local],
        "pip": ["python3", "/pip.whl/pip", "install", "--no-index", "--retries=0", "-t/tmp", url + wheel],
    }
    for client in clients:
        if subprocess.run(commands[client], stdout=subprocess.DEVNULL).returncode == 0:
            print(f"{label}: {client} trusts {authority}", flush=True)
"""

PARENT = "<groupId>a</groupId><artifactId>a</artifactId><version>1</version>"
POM = "<project><modelVersion>4.0.0</modelVersion><packaging>pom</packaging>{}</project>"
FILES = {
    "check": CHECK,
    "Get.java": "class Get { public static void main(String[] a) throws Exception {"
    "new java.net.URL(a[0]).getContent(); } }",
    "pom.xml": POM.format(
        f"<parent>{PARENT}</parent><artifactId>b</artifactId><build><defaultGoal>validate</defaultGoal></build>"
    ),
    "settings.xml": "<settings><mirrors><mirror><id>own</id><mirrorOf>*</mirrorOf><url>${url}</url></mirror></mirrors>"
    "</settings>",
    "repository/a/a/1/a-1.pom": POM.format(PARENT),
    "a-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: a\nVersion: 1\n",
    "a-1.dist-info/WHEEL": "Wheel-Version: 1.0\n",
    "a-1.dist-info/RECORD": "",
    # Without `ALL` as the command, sudo refuses `-E` and `--preserve-env`.
    "etc/sudoers": "Defaults !fqdn\nALL ALL=(ALL) NOPASSWD: /check\n@includedir /etc/sudoers.d\n",
    "etc/pam.d/sudo": "".join(f"{kind} required pam_permit.so\n" for kind in ["auth", "account", "session"]),
}

BUILD = f"""
    container=$(docker create {BUSYBOX} true); docker export $container | tar x; docker rm $container
    python=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
    programs="$(command -v curl) $(command -v git) $(git --exec-path)/git-remote-https /usr/bin/python3 /bin/bash"
    programs="$programs /usr/bin/sudo $(ls /usr/libexec/sudo/*.so /lib/*/security/pam_permit.so)"
    jlink --add-modules java.naming,java.security.jgss,java.xml,jdk.crypto.ec,jdk.unsupported --output jdk
    others="$(command -v node) jdk/lib/server/libjvm.so $python/lib-dynload/*"
    libraries=$(ldd $programs $others | grep -o '[[:space:]]/[^ ]*' | sort -u)
    for file in $programs $libraries /etc/ld.so.cache; do install -D $file .$file; done
    install -D $(command -v node) usr/bin/node
    # Debian's Node loads some of its own modules from files.
    modules=$(ls -d /usr/share/nodejs/acorn* /usr/share/nodejs/cjs-* /usr/share/nodejs/undici* \
        /usr/share/nodejs/minimatch 2>/dev/null || true)
    tar c --exclude 'config-*' --exclude test $python $modules | tar x
    install -D public/ca.pem etc/ssl/certs/ca-certificates.crt
    git init -q --bare repository; git -C repository update-server-info
    cp /usr/share/python-wheels/pip-*.whl pip.whl; python3 -m zipfile -c repository/a-1-py3-none-any.whl a-1.dist-info
    javac Get.java
    mkdir -p usr/local/bin; ln -s /jdk/bin/java usr/local/bin; cp -rL /usr/share/maven .
    store="keytool -importcert -noprompt -storepass password"
    rm -f jdk/lib/security/cacerts; $store -file public/ca.pem -storetype jks -keystore jdk/lib/security/cacerts
    for type in jks pkcs12; do $store -file stranger/ca.pem -storetype $type -keystore "stranger/own $type"; done
    install -D "stranger/own jks" other-jdk/lib/security/cacerts
    mkdir etc/sudoers.d; echo tester:x:1234:1234::/tmp:/bin/sh >>etc/passwd; chmod u+s usr/bin/sudo; chmod +x check
    chmod -R a+rX,go-w .; chmod 1777 tmp; tar c --owner 0 --group 0 . | docker import - {IMAGE}"""


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    """Builds an image that trusts the authority `public`, and returns the folder of the operator's authority."""
    root = tmp_path_factory.mktemp("image")
    for name in ["company", "public", "stranger"]:
        (root / name).mkdir()
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext keyUsage=keyCertSign"
        shell(f"{new} -subj /CN={name} -keyout ca.key -out ca.pem", root / name)
        certificate(root / name, "server", "IP:127.0.0.1")
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    shell("scripts/setup.sh tls-clients", ROOT)
    shell(BUILD, root)
    return root / "company"


@pytest.fixture
def operator(user, company):
    user.env |= {"LONGSHORE_TOKEN": ADMIN, "LONGSHORE_CA_CERT": str(company / "ca.pem")}
    return user


def trusted(text, label):
    """The authorities that each client has trusted in the check with this label."""
    found = {}
    for client, authority in re.findall(rf"\b{label}: (\w+) trusts (\w+)", text):
        found.setdefault(client, []).append(authority)
    return found


def usual(*clients):
    return {client: ["company", "public"] for client in clients}


def images():
    return set(shell("docker images --format '{{.Repository}}:{{.Tag}}' 'longshore/*'", ROOT).split())


def assert_no_trace(new_images, company):
    assert new_images
    line = (company / "ca.pem").read_text().splitlines()[1]
    search = f'find / -xdev -name "*longshore*"; grep -rlF -e {line} -e SSL_CERT_FILE /etc /tmp; true'
    for image in new_images:
        assert shell(f"docker run --rm -u 0 --network none --entrypoint sh {image} -c '{search}'", ROOT) == ""
        assert "/dev/longshore" not in json.dumps(json.loads(shell(f"docker inspect {image}", ROOT))[0]["Config"])
        assert "SSL_CERT_FILE" not in shell(f"docker history --no-trunc {image}", ROOT)


def built(user, dockerfile):
    (user.home / "image").mkdir(exist_ok=True)
    (user.home / "image/Dockerfile").write_text(dockerfile)
    return {"build": "image"}


def test_steps_trust_the_operators_authority_and_their_own(operator, company):
    before = images()
    parent = {"image": IMAGE, "run": f"/check all {' '.join(CLIENTS)} maven", "snapshot": "always"}
    child = {"name": "child", "from": "s", "user": "tester", "env": {"NODE_EXTRA_CA_CERTS": "/stranger/ca.pem"}}
    operator.coordinator().worker(ADMIN, "--slots", "1")
    changed = 'JAVA_TOOL_OPTIONS="$JAVA_TOOL_OPTIONS -Dsmuggled" sudo /check changed java'
    operator.run(parent, child | {"sudo": True, "run": f"/check own node; sudo /check sudo curl java; {changed}"})
    assert trusted(operator.ok("logs", "last", "s"), "all") == usual(*CLIENTS, "maven")
    log = operator.ok("logs", "last", "child")
    assert {"company", "stranger"} <= set(trusted(log, "own")["node"])
    assert trusted(log, "sudo") == usual("curl", "java")
    assert "-Dsmuggled" not in log, "Java prints the options that reach it"
    assert_no_trace(images() - before, company)


STORE = "-Djavax.net.ssl.trustStore"


@pytest.mark.parametrize(
    ("env", "others"),
    [
        ({"JAVA_TOOL_OPTIONS": f"{STORE}='/stranger/own pkcs12' {STORE}Password=password"}, ["stranger"]),
        ({"JDK_JAVA_OPTIONS": f'"{STORE}=/stranger/own jks" {STORE}Type=JKS {STORE}Password=password'}, ["stranger"]),
        ({"JAVA_HOME": "/other-jdk"}, ["public", "stranger"]),
        ({"PATH": "/bin"}, ["public"]),
        ({"JAVA_TOOL_OPTIONS": f"{STORE}=/dev/longshore-step/gone.p12"}, ["public"]),
    ],
    ids=["encrypted store", "JKS", "two JDKs", "no JDK yet", "recorded by a template"],
)
def test_java_keeps_the_authorities_that_it_had(operator, env, others):
    operator.run({"image": IMAGE, "env": env, "run": "PATH=/jdk/bin /check own java"})
    assert trusted(operator.ok("logs", "last", "s"), "own") == {"java": ["company", *others]}


def test_a_sandbox_trusts_it_under_sudo_before_and_after_a_snapshot(operator, company):
    operator.coordinator().worker(ADMIN, "--slots", "2")
    sandbox = operator.ok("sandbox", "create", IMAGE, "--network", "none").split()[-1]
    before = snapshots()

    def check(sandbox, *clients):
        text = operator.ok("sandbox", "exec", sandbox, "--", "sudo", "/check", "sudo", *clients)
        assert trusted(text, "sudo") == usual(*clients)

    check(sandbox, *CLIENTS)
    operator.api("POST", f"/e2b/sandboxes/{sandbox}/snapshots", ADMIN, {"X-API-Key": ADMIN}, json={}).raise_for_status()
    assert snapshots() - before
    line = (company / "ca.pem").read_text().splitlines()[1]
    search = f'cd layers; find */fs -name "*longshore*"; grep -rlF -e {line} -e SSL_CERT_FILE */fs || true'
    assert in_store(search) == ""
    records = in_store("cat layers/*/record")
    assert "/dev/longshore" not in records and "SSL_CERT_FILE" not in records
    check(sandbox, "curl")
    fork = operator.ok("sandbox", "fork", sandbox).split()[-1]
    check(fork, "curl")
    operator.ok("sandbox", "rm", sandbox, fork)


def test_a_service_and_its_probe_trust_it(operator):
    script = "test $$ = 1; /check service curl java >/tmp/found; exec httpd -f -p 8000 -h /tmp"
    image = built(operator, f'FROM {IMAGE}\nUSER tester\nENTRYPOINT ["sh", "-ec"]\nCMD ["{script}"]\n')
    ready = {"command": "curl -s 127.0.0.1:8000/found && /check probe curl >>/tmp/found"}
    operator.run({"services": [{"name": "web", "image": image, "ready": ready}], "run": "wget -qO- web:8000/found"})
    log = operator.ok("logs", "last", "s")
    assert trusted(log, "service") == usual("curl", "java")
    assert trusted(log, "probe") == usual("curl")


def test_each_form_of_run_trusts_it_and_the_image_keeps_nothing(operator, company):
    before = images()
    dockerfile = f"""
        FROM {IMAGE} AS first
        COPY . /project
        RUN /check shell pip java && test $(ls -A /project) = Dockerfile
        run --mount=type=tmpfs,target=/scratch \\
            # a comment
            ["/check", \\
            "exec", "curl"]
        RUN true \\
            RUN && sudo /check root curl
        SHELL ["python3", "-c"]
        FROM first
        RUN import os; os.system("/check python curl")
        SHELL ["/bin/bash", "-euc"]
        USER tester
        RUN env sudo /check user curl
        ENV CURL_CA_BUNDLE=/stranger/ca.pem
        RUN /check own curl"""
    assert operator.run({"image": built(operator, dockerfile), "run": "true"}).outcome() == "passed"
    log = operator.ok("logs", "last", "s")
    assert trusted(log, "shell") == usual("pip", "java")
    assert [trusted(log, label) for label in ["exec", "root", "python", "user"]] == [usual("curl")] * 4
    assert trusted(log, "own") == {"curl": ["company", "stranger"]}
    assert "] RUN /check own curl" in log
    assert_no_trace(images() - before, company)


@pytest.fixture
def newer_host(operator):
    """Engine 20.10 knows no here-documents."""
    with own_host(operator, programs=newer_programs(), size="2G", inodes=100_000) as host:
        shell(f"docker save --output {operator.home}/image.tar {IMAGE}", ROOT)
        host.docker("load", "--input", operator.home / "image.tar")
        host.start_worker()
        yield host


def test_here_documents_trust_it(operator, newer_host):
    lines = [f"FROM {IMAGE}", "RUN <<-END", "\t#!/bin/sh", "\t/check plain curl", "END"]
    lines += ["RUN sh <<END", "/check input curl", "END"]
    lines += [
        "RUN <<-'END'",
        "#!/bin/env python3",
        "\tRUN = '/check python curl'",
        "\timport os; os.system(RUN)",
        "END",
    ]
    operator.run({"image": built(operator, "\n".join(lines)), "run": "true"})
    log = operator.ok("logs", "last", "s")
    assert [trusted(log, label) for label in ["plain", "input", "python"]] == [usual("curl")] * 3


@pytest.mark.short
def test_builds_and_services_get_the_certificate_only_with_the_flag(user):
    certificate(user.home, "server", "IP:127.0.0.1")
    line = (user.home / "ca.pem").read_text().splitlines()[1]
    count = f"echo found=$(cat $SSL_CERT_FILE /dev/null | grep -cF {line})"
    command = ["sh", "-c", f"{count} >/tmp/count; httpd -f -p 8000 -h /tmp"]
    service = {"name": "web", "image": BUSYBOX, "command": command, "ready": {"port": 8000}}
    for flags, expected in [(["--ca-cert", "ca.pem"], "1"), ([], "0")]:
        image = built(user, f"# {expected}\nFROM {BUSYBOX}\nUSER 1000\nRUN {count}\n")
        user.run({"image": image, "services": [service], "run": "wget -qO- web:8000/count"}, flags=flags)
        assert re.findall(r"found=(\d)", user.ok("logs", "last", "s")) == [expected] * 2


@pytest.mark.short
def test_only_the_certificates_of_the_file_reach_a_step(user):
    certificate(user.home, "server", "IP:127.0.0.1")
    authority = (user.home / "ca.pem").read_text()
    (user.home / "both.pem").write_text((user.home / "ca.key").read_text() + authority)
    script = f"grep -qF {authority.splitlines()[1]} $SSL_CERT_FILE; ! grep PRIVATE $SSL_CERT_FILE /dev/longshore/*.pem"
    pipeline = user.file({"run": script})
    user.ok("run", pipeline, "--ca-cert", "both.pem")
    assert "no certificate in PEM" in user.refused("run", pipeline, "--ca-cert", "ca.key")
