"""One package named `tiny` for each tool, as its registry would serve it from https://packages.test."""

import hashlib
import io
import json
import subprocess
import tarfile
import zipfile

URL = "https://packages.test"


def put(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content if isinstance(content, bytes) else content.encode())


def tgz(files):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            tar.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def publish(files):
    put(files / "hello", "hello from the world\n")
    for one in (pip, npm, cargo, apt, git, maven):
        one(files)


def pip(files):
    name = "tiny-1.0-py3-none-any.whl"
    put(files / "simple/tiny/index.html", f'<!DOCTYPE html><a href="/{name}">{name}</a>')
    with zipfile.ZipFile(files / name, "w") as wheel:
        wheel.writestr("tiny.py", "print('pip has fetched')")
        wheel.writestr("tiny-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1.0\n")
        wheel.writestr("tiny-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("tiny-1.0.dist-info/RECORD", "")


def npm(files):
    about = {"name": "tiny", "version": "1.0.0"}
    content = {"package/package.json": json.dumps(about), "package/index.js": "console.log('npm has fetched')"}
    put(files / "tiny.tgz", tgz(content))
    versions = {"1.0.0": about | {"dist": {"tarball": f"{URL}/tiny.tgz"}}}
    put(files / "npm/tiny", json.dumps({"name": "tiny", "dist-tags": {"latest": "1.0.0"}, "versions": versions}))


def cargo(files):
    """The image has no compiler, so `cargo search` is the only cargo command that can be tested."""
    put(files / "cargo/config.json", json.dumps({"dl": f"{URL}/cargo", "api": f"{URL}/cargo"}))
    found = {"name": "tiny", "max_version": "1.0.0", "description": "cargo has fetched"}
    put(files / "cargo/api/v1/crates", json.dumps({"crates": [found], "meta": {"total": 1}}))


def apt(files):
    control = "Package: tiny\nVersion: 1.0\nArchitecture: all\nDescription: tiny\n"
    content = b"apt has fetched\n"
    put(files / "apt/tiny.deb", content)
    sums = f"Filename: ./tiny.deb\nSize: {len(content)}\nSHA256: {hashlib.sha256(content).hexdigest()}\n"
    put(files / "apt/Packages", control + sums)


def git(files):
    put(files / "git/file", "git has fetched\n")
    for words in ["init -q", "add file", "-c user.name=n -c user.email=n@a.test commit -qm m", "update-server-info"]:
        subprocess.run(["git", *words.split()], cwd=files / "git", check=True)


def maven(files):
    """A parent POM, which Maven fetches without needing any plugin."""
    about = "<groupId>test</groupId><artifactId>tiny</artifactId><version>1</version><packaging>pom</packaging>"
    words = "<properties><words>maven has fetched</words></properties>"
    put(files / "maven/test/tiny/1/tiny-1.pom", f"<project><modelVersion>4.0.0</modelVersion>{about}{words}</project>")
