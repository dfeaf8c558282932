"""Scripts for the servers of `scripted.py`: good, slow and broken ways to send a wheel."""

import io
import random
import zipfile

WHEEL = "tiny-1.0-py3-none-any.whl"
OK = b"HTTP/1.1 200 OK\r\n"


def wheel(size):
    packed = io.BytesIO()
    files = {
        "tiny.bin": random.Random(size).randbytes(size),
        "tiny-1.0.dist-info/METADATA": "Metadata-Version: 2.1\nName: tiny\nVersion: 1.0\n",
        "tiny-1.0.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name), content)
    return packed.getvalue()


def with_length(body, start=OK):
    return start + b"Content-Length: %d\r\n\r\n" % len(body) + body


def chunked(body, start=OK, size=700):
    chunks = [body[at : at + size] for at in range(0, len(body), size)]
    framed = b"".join(b"%x;a=b\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)
    return start + b"Transfer-Encoding: chunked\r\n\r\n" + framed + b"0\r\nTrailer: yes\r\n\r\n"


def until_close(body, start=OK):
    return start + b"\r\n" + body


def redirect(url):
    return with_length(b"moved", b"HTTP/1.1 302 Found\r\nLocation: %s\r\n" % url.encode())


BODY = wheel(3000)
LARGE = wheel(3_000_000)
FIXED = {
    "whole": [with_length(BODY)],
    "chunked": [chunked(BODY)],
    "until-close": [until_close(BODY, b"HTTP/1.0 200 OK\r\n"), "close"],
    "large": [with_length(LARGE)],
    "slow": [0.5, OK, 0.5, with_length(BODY, b"")[:99], 0.5, with_length(BODY, b"")[99:]],
    "silent": ["stall"],
    "not-found": [with_length(b"no", b"HTTP/1.1 404 Not Found\r\n")],
    "bad-gateway": [with_length(b"its own", b"HTTP/1.1 502 Bad Gateway\r\n")],
    "closed-at-once": ["close"],
    "reset-at-once": ["reset"],
    "cut-head": [OK + b"Content-Le", "close"],
    "cut-body": [with_length(BODY)[:2000], "close"],
    "cut-chunks": [chunked(BODY)[:2000], "close"],
    "reset-body": [until_close(BODY)[:2000], "reset"],
    "reset-large": [until_close(LARGE), "reset"],
    "reset-after": [with_length(LARGE), "reset"],
    "ssh": [b"SSH-2.0-OpenSSH_9.2\r\n", "close"],
    "odd-head": [with_length(BODY, b"HTTP/1.1 200\nodd header : 1\n folded\nKeep-Alive: 5\nUpgrade: h2\n"), "close"],
    "early-hints": [b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n", with_length(BODY)],
    "to-another-host": [redirect(f"http://a.cdn.test:8000/whole/{WHEEL}")],
    "to-https": [redirect(f"https://a.cdn.test:8443/whole/{WHEEL}")],
    "to-a-refused-host": [redirect(f"http://mirror.test:8000/whole/{WHEEL}")],
}


def generated(draw):
    """Sends an answer in random pieces, and may break off anywhere."""
    status = draw.choice([b"200 OK"] * 6 + [b"200", b"404 Not Found", b"503 Busy"])
    headers = [b"X-Empty:", b"x-lower:no space", b"X-Long: " + b"a" * 900, b"Keep-Alive: timeout=5", b"X-High: \xe9"]
    lines = [b"HTTP/1.1 " + status, *draw.sample(headers, draw.randrange(4))]
    start = b"".join(line + draw.choice([b"\r\n"] * 5 + [b"\n"]) for line in lines)
    framing = draw.choice([with_length, chunked, until_close])
    answer = framing(wheel(draw.choice([0, 5000, 70_000, 400_000])), start)
    is_cut = draw.random() < 0.5
    if is_cut:
        answer = answer[: draw.randrange(draw.choice([len(start), len(answer), len(answer)]))]
    cuts = sorted(draw.randrange(len(answer) + 1) for _ in range(draw.randrange(4)))
    pieces = [answer[start:end] for start, end in zip([0, *cuts], [*cuts, None], strict=True)]
    endings = [["close"], ["reset"]] + ([] if is_cut or framing is until_close else [[]])
    return [action for piece in pieces for action in (0.02, piece)] + draw.choice(endings)
