"""`network: internet` and `allow`, for programs that obey the proxy variables."""

import json
import subprocess

import pytest

from .network import GET, PRIVATE, PUBLIC

FETCHES = {
    "pip": "pip install -q --cert /ca/ca.pem -i https://packages.test/simple tiny && python -m tiny",
    "npm": "cd /tmp; npm i --no-audit --no-update-notifier --cafile /ca/ca.pem"
    " --registry https://packages.test/npm/ tiny && node node_modules/tiny",
    "cargo": "CARGO_HTTP_CAINFO=/ca/ca.pem cargo search --index sparse+https://packages.test/cargo/ tiny",
    "apt": "echo 'deb [trusted=yes] http://packages.test/apt ./' >/etc/apt/sources.list"
    " && apt-get -qq update && apt-get -qq download tiny && cat tiny*.deb",
    "git": "git -c http.sslCAInfo=/ca/ca.pem clone -q https://packages.test/git/.git r && cat r/file",
    "curl": GET + "https://a.cdn.test/hello | sed 's/hello.*/curl has fetched/'",
}


@pytest.mark.parametrize("tool", FETCHES)
def test_tools_work_unchanged(run, tool):
    """Tools work through an allow list | a package from a server on the list, with"""
    ended = run(FETCHES[tool], {"allow": ["packages.test", "*.cdn.test:443"]})
    assert ended.outcome() == "passed" and f"{tool} has fetched" in ended.text
    assert len(ended.observed()["reached"]) == 1 and "refused" not in ended.observed()


@pytest.mark.parametrize(
    "script",
    [GET + "https://other.test/hello", GET + "http://packages.test/to/other.test"],
    ids=["asked for", "by a redirect"],
)
@pytest.mark.short
def test_another_name_is_refused_and_named(run, longshore, world, script):
    """An allow list reaches no other name | another name"""
    ended = run(script + " --fail", {"allow": ["packages.test"]})
    assert ended.outcome() == "failed" and "add `other.test` to the step's `network.allow`" in ended.text
    assert " other.test" not in world.requests()
    assert "other.test:" in longshore.call("show", "last")[1]


def test_batch_has_an_allow_list_and_a_disk(run, longshore, tools):
    """An allow list reaches no other name | `longshore batch`, with a host in each row"""
    (longshore.home / "hosts.csv").write_text("host,path\npackages.test,hello\nother.test,hello\n")
    flags = ["--image", tools, "--allow-host", "packages.test", "--disk", "1GiB"]
    longshore.ok("batch", "hosts.csv", *flags, "--", "curl", "-f", "http://${{ row.host }}/hello")
    assert [record["outcome"] for record in longshore.results("batch")] == ["passed", "failed"]


def raw(requests):
    """Sends bytes to the proxy, and prints what comes back."""
    return f"printf '{requests}' | nc 127.0.0.1 31280"


@pytest.mark.short
def test_each_request_of_a_connection_is_judged(run, world):
    """An allow list reaches no other name | on a kept connection, with requests sent ahead, and by the header Host"""
    urls = "http://packages.test/hello http://mirror.test/hello http://packages.test/hello"
    ahead = "".join(rf"GET {url}?ahead HTTP/1.1\r\nHost: h\r\n\r\n" for url in urls.split())
    script = f"curl -s --noproxy '' -H 'Host: mirror.test' {urls}; {raw(ahead)}"
    ended = run(script, {"allow": ["packages.test"]}, "--network-allow", "mirror.test")
    assert ended.observed() == {"reached": ["packages.test:80"], "refused": ["mirror.test:80"]}
    asked = [line.split()[:3] for line in world.requests().splitlines()]
    assert asked == [*[[f"{PUBLIC}:80", "mirror.test", "/hello"]] * 2, [f"{PUBLIC}:80", "h", "/hello?ahead"]]
    assert ended.text.count("hello from the world") == 3


def test_a_failure_has_no_answer_and_the_log_has_its_reason(run):
    """The proxy invents no answer | a refused host, a closed port and FTP, by a script that reads the variables"""
    urls = "http://other.test/ https://other.test/ http://packages.test:81/ https://packages.test:82/ ftp://other.test/"
    get = 'curl -sS -i -o saved --noproxy "" -x "$HTTPS_PROXY"'
    script = f"for url in {urls}; do ! {get} $url || exit 1; done; test ! -e saved; {get} http://packages.test/hello"
    ended = run(script, {"allow": ["packages.test"]})
    assert ended.outcome() == "passed" and "add `other.test` to the step's `network.allow`" in ended.text
    assert all(f"cannot reach packages.test:{port}: Connection refused" in ended.text for port in (81, 82))
    assert "for other protocols, unset `all_proxy`" in ended.text


def test_the_operators_proxy_gets_only_requests_for_the_checked_host(run, longshore, world):
    """An allow list reaches no other name | through the operator's proxy: by Host, by an upgrade and inside a body"""
    longshore.env["http_proxy"] = f"http://{PRIVATE}:3128"
    world.script("upgrade", ["upgrade", "close"])
    hidden = r"GET http://other.test/hello HTTP/1.1\r\n\r\n"
    upgrade = r"HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    get = r"GET http://packages.test/hello HTTP/1.1\r\n"
    requests = [
        f"GET http://packages.test:8000/upgrade/ {upgrade}",
        f"GET http://packages.test/hello {upgrade}{hidden}",
        rf"{get}Host: other.test\r\n\r\n",
        rf"{get}Content-Length: 40\r\n\r\n{hidden}",
        rf"{get}Content-Length: 0\r\nContent-Length: 40\r\n\r\n{hidden}",
        rf"{get}Transfer-Encoding: chunked\r\n\r\n{hidden}",
        rf"{get}\r\n{get}\r\n",
    ]
    ended = run("; ".join(f"{raw(it)} || :" for it in requests), {"allow": ["packages.test"]})
    assert "101 Switching Protocols" in ended.text and ended.text.count("hello") == 5
    assert "other.test" not in world.requests() and "a malformed HTTP request was not sent" in ended.text


def test_listed_hosts_bypass_the_proxy(run):
    """The proxy invents no answer | the headers that curl prints for a listed host, also below a wildcard"""
    ended = run(
        GET + "-I https://packages.test/none https://a.cdn.test/none", {"allow": ["packages.test", "*.cdn.test"]}
    )
    assert ended.text.count("HTTP/1.1 404") == 2 and "HTTP/1.1 200" not in ended.text


def test_the_worker_does_tls_for_a_client_that_asks_for_it(run, world):
    """Tools work through an allow list | HTTPS by BusyBox's wget, with and without the server's CA"""
    script, network = "wget -O- https://packages.test/hello", {"allow": ["packages.test"]}
    assert "hello from the world" in run(script, network, "--ca-cert", world.folder / "ca.pem").text
    untrusted = run(script, network)
    assert untrusted.outcome() == "failed" and "the worker's TLS: invalid peer certificate" in untrusted.text


@pytest.mark.parametrize(
    "network", ["internet", {"allow": ["*.test", PRIVATE, "168361986"]}], ids=["internet", "allow"]
)
@pytest.mark.short
def test_only_public_addresses_are_reached(run, world, network):
    """No private address, and not the host | names of a private, a loopback and the host's public address; numbers"""
    hosts = ["mirror.test", "loop.test", "host.test", PRIVATE]
    script = "".join(f"curl -s --noproxy '' http://{host}/hello || :; " for host in [*hosts, "packages.test"])
    # Use nc, because curl would convert the number to an IP address itself.
    script += "printf 'CONNECT 168361986:80 HTTP/1.1\\r\\n\\r\\n' | nc 127.0.0.1 ${HTTP_PROXY##*:} || :"
    ended = run(script, network)
    refused = sorted(f"{host}:80" for host in [*hosts, "168361986"])
    assert ended.observed() == {"reached": ["packages.test:80"], "refused": refused}
    assert "refused mirror.test:80: it leads to a private address" in ended.text
    assert len(world.requests().splitlines()) == 1


def test_the_operator_lists_a_mirror_and_excludes_a_range(run):
    """The operator decides beyond that | a private mirror on its list, at its port and another; an excluded range"""
    script = "for host in mirror.test mirror.test:443 packages.test; do curl -s http://$host/hello || :; done"
    ended = run(script, "internet", "--network-allow", "mirror.test:80", "--network-deny", "11.0.0.0/8")
    assert ended.observed() == {"reached": ["mirror.test:80"], "refused": ["mirror.test:443", "packages.test:80"]}


@pytest.mark.short
def test_there_is_no_way_beside_the_worker(run, world):
    """The worker is the only way out | an address; the proxy's port and socket in the next step of the container"""
    unix = "curl -s --unix-socket /dev/longshore/net --request-target http://packages.test/hello http://a/"
    child = {"name": "next", "from": "s", "run": f"! curl -s -x 127.0.0.1:31280 http://packages.test/hello && ! {unix}"}
    script = f"{unix}; ! curl -s --noproxy '*' http://{PUBLIC}/hello"
    ended = run(script, {"allow": ["packages.test"]}, more=[child])
    assert (ended.outcome(), ended.outcome("next")) == ("passed", "passed")
    assert len({step["attempts"][0]["container"] for step in ended.steps.values()}) == 1
    assert len(world.requests().splitlines()) == 1


@pytest.mark.parametrize("named_in", ["the environment", "Docker's configuration"])
def test_the_operators_proxy_is_used_and_its_password_stays_outside(run, longshore, world, named_in):
    """The operator's proxy is honoured | a name that only it knows, and a private one; it is named in"""
    proxy = f"http://me:hunter2@{PRIVATE}:3128"
    if "environment" in named_in:
        longshore.env |= {"HTTPS_PROXY": proxy, "http_proxy": proxy}
    else:
        settings = {"proxies": {"default": {"httpProxy": proxy, "httpsProxy": proxy}}}
        (longshore.home / "config.json").write_text(json.dumps(settings))
    ended = run(
        GET + "https://behind.test/hello http://behind.test/hello http://mirror.test/hello || :; env", "internet"
    )
    assert ended.observed() == {"reached": ["behind.test:443", "behind.test:80"], "refused": ["mirror.test:80"]}
    assert ended.text.count("hello from the world") == 2 and "hunter2" not in ended.text
    assert world.requests().count("Basic bWU6aHVudGVyMg==") == 2


def test_many_connections_and_a_large_file_arrive_whole(run, world):
    """The proxy loses nothing | 300 downloads at once, and 50 MB to a slow reader"""
    (world.folder / "files/large").write_bytes(bytes(range(250)) * 200_000)
    expected = subprocess.check_output(["sha256sum", world.folder / "files/large"], text=True).split()[0]
    many = "curl -s -Z --parallel-max 300 --parallel-immediate 'http://packages.test/hello?[1-300]' | grep -c hello"
    ended = run(f"echo got $({many}); {GET} https://packages.test/large | (sleep 1; sha256sum)", "internet")
    assert "got 300" in ended.text and expected in ended.text


def test_a_secret_in_a_name_is_masked(run, longshore):
    """Secrets stay out of results | a secret as a host's name"""
    longshore.env["TOKEN"] = "Sesame-Open"
    ended = run("curl -s http://$TOKEN.other.test/ >/dev/null", {"allow": ["a.test"]}, secrets=["TOKEN"])
    assert "sesame-open" not in (ended.text + json.dumps(ended.steps)).lower()
    assert ended.observed() == {"refused": ["***.other.test:80"]}


def test_the_proxy_works_under_gvisor(run):
    """gVisor has only the proxy | an allowed and another name"""
    script = GET + "https://packages.test/hello http://other.test/"
    ended = run(script, {"allow": ["packages.test"]}, "--runtime", "runsc")
    assert ended.observed() == {"reached": ["packages.test:443"], "refused": ["other.test:80"]}
    assert "hello from the world" in ended.text
