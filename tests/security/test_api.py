"""TLS, tokens, the audit log, and the limits on what is sent."""

import gzip
import json
import os
import shutil
import socket
import ssl
import subprocess
import time

import pytest
import requests

from tests.harness import ADMIN, TIMEOUT_S, certificate, until


def with_tls(longshore, hosts):
    certificate(longshore.home, "first", hosts)
    for end in ("pem", "key"):
        shutil.copy(longshore.home / f"first.{end}", longshore.home / f"tls.{end}")
    return ["--tls-cert", "tls.pem", "--tls-key", "tls.key"]


@pytest.mark.short
def test_tls_serves_a_fleet_and_takes_a_new_certificate(longshore):
    """TLS, renewed without a restart | a run; `debug`; no authority; plain HTTP; a new pair, file by file"""
    home = longshore.home
    longshore.coordinator(*with_tls(longshore, "IP:127.0.0.1"))
    assert "SSL_CERT_FILE" in longshore.refused("ls", token=ADMIN)
    longshore.env["SSL_CERT_FILE"] = str(home / "ca.pem")
    address = ("127.0.0.1", int(longshore.url.rsplit(":", 1)[1]))
    with socket.create_connection(address):  # a silent client keeps nobody out
        longshore.worker(ADMIN)
        (home / "src").mkdir()
        assert (
            longshore.run({"run": "ls /s", "sources": [{"path": "src", "target": "/s"}]}, token=ADMIN).outcome()
            == "passed"
        )
        assert longshore.ok("debug", "last", "s", "--", "echo", "attached", token=ADMIN).endswith("attached\n")
    plain = longshore.url.replace("https", "http")
    assert "use https://" in longshore.refused("ls", "--coordinator", plain, token=ADMIN)
    longshore.ok("health", plain.removeprefix("http://"))

    certificate(home, "second", "IP:127.0.0.1")
    for end, served in [("pem", "first"), ("key", "second")]:
        shutil.copy(home / f"second.{end}", home / f"tls.{end}")
        assert ssl.get_server_certificate(address) == (home / f"{served}.pem").read_text()
    longshore.ok("ls", token=ADMIN)
    wrong = ["--tls-cert", "first.pem", "--tls-key", "second.key"]
    assert "is not the key of" in longshore.refused("coordinator", "--listen", "127.0.0.1:0", *wrong)


def test_a_standby_reaches_only_a_leader_that_it_can_trust(longshore):
    """TLS between coordinators | a write at a standby with the leader's certificate, and at one with another"""
    flags, answers = with_tls(longshore, "DNS:fleet.test"), []
    certificate(longshore.home, "other", "DNS:fleet.test")
    with socket.create_server(("127.0.0.1", 0)) as free:
        listen = f"127.0.0.1:{free.getsockname()[1]}"
    longshore.start("ready on", "coordinator", "--listen", listen, *flags, token=ADMIN)
    for own in (flags, ["--tls-cert", "other.pem", "--tls-key", "other.key"]):
        port = longshore.coordinator(*own, ready="listens on").url.rsplit(":", 1)[1]
        put = f"curl -so /dev/null -w %{{http_code}} --cacert ca.pem --resolve fleet.test:{port}:127.0.0.1".split()
        put += ["-XPUT", "--oauth2-bearer", ADMIN, "--data", "pools: {}", f"https://fleet.test:{port}/v1/policy"]
        answers.append(subprocess.check_output(put, cwd=longshore.home, text=True))
    assert answers == ["200", "503"]


def test_a_standby_counts_for_itself(longshore):
    """A standby keeps the limits | wrong sign-ins from another address; uploads that its forwarded runs use"""
    flags = ["--limit", "bytes=1MiB"]
    with socket.create_server(("127.0.0.1", 0)) as free:
        listen = f"127.0.0.1:{free.getsockname()[1]}"
    longshore.start("ready on", "coordinator", "--listen", listen, *flags, token=ADMIN)
    longshore.coordinator(*flags, ready="listens on")
    curl = ["curl", "-so", "/dev/null", "-w", "%{http_code}", "--interface", "127.0.0.2", longshore.url + "/sign-in"]
    assert [subprocess.check_output([*curl, "-d", f"token={n}"]) for n in range(21)] == [b"403"] * 19 + [b"429"] * 2
    token = longshore.token("ci")
    (longshore.home / "src").mkdir()
    for _ in range(3):
        (longshore.home / "src/file").write_bytes(os.urandom(600_000))
        file = longshore.file({"run": "true", "sources": [{"path": "src", "target": "/s"}]})
        longshore.ok("cancel", longshore.ok("submit", file, token=token).strip(), token=token)


@pytest.mark.short
def test_the_audit_log_says_who_did_what(longshore):
    """Deeds have a name | each of the nine, a repeat and a refusal; the page of a cancelled run"""
    (longshore.home / "key").write_text("k" * 32)
    longshore.coordinator("--secrets-key", "key").worker(ADMIN)
    token = longshore.token("<b>ci</b>", "--tenant", "red", "--scopes", "read,submit,cancel,secrets,debug")
    who = f"<b>ci</b> ({token.split('_')[1]})"
    run = longshore.ok("submit", longshore.file({"run": "sleep 60"}), token=token).strip()
    longshore.ok("submit", "p.json", "--run-id", run, token=token)
    assert longshore.api("POST", f"/v1/runs/{run}/retry", token, json={}).status_code == 409
    longshore.ok("cancel", run, token=token)
    longshore.call("watch", run, token=token)
    assert "Cancelled by &lt;b&gt;ci&lt;" in longshore.api("GET", f"/runs/{run}", token).text
    longshore.ok("debug", run, "s", "--", "true", token=token)
    assert longshore.api("POST", f"/v1/runs/{run}/retry", token, json={}).status_code == 202
    longshore.ok("secret", "set", "KEY", token=token, stdin="hunter2")
    assert longshore.api("DELETE", "/v1/secrets/KEY", token).status_code == 204
    longshore.ok("policy", "set", "-", token=ADMIN, stdin="pools: {gpu: {}}")
    assert longshore.api("POST", f"/v1/runs/{run}/cancel?tenant=red", ADMIN, json={}).ok
    longshore.ok("token", "revoke", token, token=ADMIN)
    entries = longshore.json("audit", token=ADMIN)[::-1]
    own = [(who, action) for action in ["submit", "cancel", "debug", "retry", "set_secret", "remove_secret"]]
    last = [("--token", action) for action in ["set_policy", "cancel", "revoke_token"]]
    assert [(entry["who"], entry["action"]) for entry in entries] == [("--token", "add_token"), *own, *last]
    assert "hunter2" not in str(entries) and token not in str(entries)
    assert len(longshore.ok("audit", "--limit", 3, token=ADMIN).splitlines()) == 4


def test_a_token_expires_with_its_sessions(longshore):
    """Tokens expire | a token of 15 seconds, and its session"""
    token = longshore.coordinator().token("short", "--expires", "15s")
    browser = requests.Session()
    assert browser.post(longshore.url + "/sign-in", {"token": token}, timeout=TIMEOUT_S).url == longshore.url + "/"
    until("it has expired", lambda: longshore.api("GET", "/v1/runs", token).status_code == 401)
    assert "the token has expired" in longshore.refused("ls", token=token)
    assert "/sign-in" in browser.get(longshore.url, timeout=TIMEOUT_S).url


@pytest.mark.short
def test_wrong_tokens_are_held_back(longshore):
    """Tokens cannot be guessed | 50 times a revoked one; 21 different ones, by API and form; then the right ones"""
    stored = longshore.coordinator().token("stored")

    def status(token):
        return longshore.api("GET", "/v1/runs", token).status_code

    assert {status("revoked") for _ in range(50)} == {401} and status(ADMIN) == 200
    assert [status(f"guess-{number}") for number in range(20)] == [401] * 19 + [429]
    assert requests.post(longshore.url + "/sign-in", {"token": ADMIN}, timeout=TIMEOUT_S).status_code == 429
    assert (status(ADMIN), status(stored)) == (429, 200)


def laughs():
    return "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(60))


def step(keys):
    return "{name: p, steps: [{name: s, image: i, run: x, " + keys + "}]}"


def listed(key, item, count):
    return lambda: step(f"{key}: [{', '.join(item.replace('N', str(n)) for n in range(count))}]")


def variables(count, size):
    return "env: {" + ", ".join(f"V{n}: \"${{{{ 'x' * {size} }}}}\"" for n in range(count)) + "}"


def all_wait_for_all():
    first = {"name": "a", "image": "i", "run": "x", "matrix": {"a": list(range(5000))}}
    second = first | {"name": "b", "needs": ["a"], "matrix": {"b": list(range(5000))}}
    return json.dumps({"name": "p", "steps": [first, second]})


def rows(keys=""):
    return lambda: step(f"for_each: {{file: rows.gz{keys}}}")


AXES = ", ".join(f"a{axis}: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]" for axis in range(9))
# Each case has a pipeline file, an optional data file, and the limit that the error message must name.
TOO_MUCH = {
    "a file": (lambda: "#" * 20_000_000, None, "the limit is 1048576"),
    "aliases": (laughs, None, "more than 16 MiB"),
    "nesting": (lambda: "[" * 500_000, None, "more than 32 levels"),
    "a matrix": (lambda: step(f"matrix: {{{AXES}}}"), None, "the limit is 10000"),
    "edges": (all_wait_for_all, None, "200000"),
    "all scripts": (lambda: step(f"matrix: {{a: {list(range(9000))}}}, {variables(8, 90_000)}"), None, "33554432"),
    "a variable": (lambda: step(f"env: {{A: {'x' * 500_000}}}"), None, "131071"),
    "an environment": (lambda: step(variables(20, 90_000)), None, "1048576"),
    "an expression's text": (lambda: step("env: {A: \"${{ 'x' * 9999999999 }}\"}"), None, "too large"),
    "sources": (listed("sources", "{path: ., target: /N}", 1000), None, "the limit is 100"),
    "outputs": (listed("outputs", "fN", 1000), None, "the limit is 100"),
    "secrets": (listed("secrets", "SN", 1000), None, "the limit is 100"),
    "tmpfs": (
        lambda: step(f"resources: {{tmpfs: { {f'/{n}': '1MiB' for n in range(1000)} }}}"),
        None,
        "the limit is 100",
    ),
    "services": (listed("services", "{name: sN, image: i}", 1000), None, "the limit is 16"),
    "caches": (listed("caches", "{key: kN, path: /N}", 1000), None, "the limit is 16"),
    "rows": (lambda: step("for_each: {range: 99999999999}"), None, "more than 10000000 rows"),
    "a row": (rows(), lambda: gzip.compress(b"x" * 10**8, 1) * 10, "more than 64 MiB"),
    "a row's depth": (rows(), lambda: gzip.compress(b'{"a":' * 100_000), "more than 100 levels"),
    "a row's key": (rows(", key: k"), lambda: gzip.compress(b'{"k": "' + b"x" * 1000 + b'"}'), "the limit is 256"),
    "expansion": (rows(), lambda: gzip.compress((b'{"a": "' + b"x" * 999_990 + b'"}\n') * 30) * 100, "500 times"),
}


@pytest.mark.parametrize("case", TOO_MUCH)
def test_too_much_in_a_file_is_refused_at_once(longshore, record_property, case):
    """A limit refuses at once, and is named | `run` with 256 MiB of memory"""
    text, data, says = TOO_MUCH[case]
    (longshore.home / "p.yaml").write_text(text())
    (longshore.home / "rows.gz").write_bytes(data() if data else b"")
    longshore.prefix, began = ["prlimit", f"--data={256 << 20}"], time.monotonic()
    code, message = longshore.call("run", "p.yaml")
    record_property("seen", f"{(seconds := time.monotonic() - began):.2f} s")
    print(message[:600])
    assert code == 2 and says in message and seconds < 10


@pytest.mark.short
def test_too_large_a_request_is_refused_at_once(longshore, record_property):
    """A limit refuses at once, and is named | 100 MB to each route that takes a body, with 256 MiB of memory"""
    (longshore.home / "key").write_text("k" * 32)
    longshore.coordinator("--secrets-key", "key")
    subprocess.run(["prlimit", f"--pid={longshore.processes[0].pid}", f"--data={256 << 20}"], check=True)
    (longshore.home / "body").write_bytes(bytes(100_000_000))
    paths, slowest = longshore.api("GET", "/openapi.json", "").json()["paths"], 0
    routes = [(method, path) for path in paths for method, about in paths[path].items() if "requestBody" in about]
    # The webhook route does not read the body for an unknown repository. `make test-forge` sends it a large body.
    routes.remove(("post", "/v1/repositories/{id}/deliveries"))
    names = dict.fromkeys(["run", "session", "id", "upload"], "01a2c186-11ad-749c-89a7-928b9641c0ef")
    names["hash"] = "0" * 64
    for method, path in [*routes, ("post", "/submit"), ("post", "/sign-in")]:
        curl = ["curl", "-s", "-X", method.upper(), "-T", "body", "--oauth2-bearer", ADMIN, "-w", "%{http_code}"]
        # A blob may be up to 4 GiB, so this request only declares a larger size.
        curl += ["-H", f"Content-Length: {5 << 30}"] if "/blobs/" in path else []
        url, began = longshore.url + path.format(**names, step="s", name="N", worker="w"), time.monotonic()
        url += "?branch=main" if "/v2/secrets/" in path else ""
        answer = subprocess.run([*curl, url], cwd=longshore.home, capture_output=True, text=True, check=False).stdout
        slowest = max(slowest, time.monotonic() - began)
        assert answer.endswith("413") and " bytes" in answer, (path, answer)
    record_property("seen", f"{len(routes) + 2} routes, {slowest:.2f} s at most")
    assert slowest < 10 and longshore.api("GET", "/healthz", "").ok
