"""A package index for each language. Each has the library `prices` in two versions, whose `tax()` is 20 and 25."""

import base64
import hashlib
import io
import json
import os
import re
import shutil
import tarfile
import zipfile
from collections import defaultdict
from pathlib import Path

from tests.harness import CACHE
from tests.security.packages import put, tgz

TAXES = {"1.0.0": 20, "1.1.0": 25}
# Released packages, such as pytest and pnpm. The short form of the suite has none.
DOWNLOADS = CACHE / "init-packages"
# The real projects, and the caches that hold their dependencies.
REAL = DOWNLOADS.with_name("init-projects")


def publish(folder, url):
    """Writes the indexes into a folder that a web server shows at `url`."""
    pypi(folder / "pypi")
    npm(folder / "npm", f"{url}/npm")
    cargo(folder / "cargo", f"{url}/cargo")
    go(folder / "go")
    maven(folder / "maven")


def zipped(files):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return packed.getvalue()


def pypi(folder):
    wheels = {path.name: path.read_bytes() for path in [*DOWNLOADS.glob("*.whl"), *REAL.glob("wheels/*")]}
    for version, tax in TAXES.items():
        about = f"prices-{version}.dist-info"
        files = {
            "prices.py": f"def tax():\n    return {tax}\n",
            f"{about}/METADATA": f"Metadata-Version: 2.1\nName: prices\nVersion: {version}\n",
            f"{about}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        }
        record = "".join(f"{name},,\n" for name in [*files, f"{about}/RECORD"])
        wheels[f"prices-{version}-py3-none-any.whl"] = zipped(files | {f"{about}/RECORD": record})
    pages = defaultdict(str)
    for name, content in wheels.items():
        put(folder / "files" / name, content)
        link = f"../files/{name}#sha256={hashlib.sha256(content).hexdigest()}"
        pages[re.sub(r"[_.]+", "-", name.split("-")[0]).lower()] += f'<a href="{link}">{name}</a>\n'
    for project, links in pages.items():
        put(folder / project / "index.html", f"<!DOCTYPE html>\n{links}")


def npm(folder, url):
    tarballs = [path.read_bytes() for path in DOWNLOADS.glob("*.tgz")]
    cached = [path.read_bytes() for path in REAL.glob("npm/_cacache/content-v2/*/*/*/*")]
    tarballs += [content for content in cached if content.startswith(b"\x1f\x8b")]
    for version, tax in TAXES.items():
        about = json.dumps({"name": "prices", "version": version})
        tarballs.append(tgz({"package/package.json": about, "package/index.js": f"exports.tax = () => {tax};\n"}))
    releases = defaultdict(dict)
    for content in tarballs:
        with tarfile.open(fileobj=io.BytesIO(content)) as tar:
            about = json.load(tar.extractfile(next(it for it in tar if it.name.split("/")[1:] == ["package.json"])))
        path = f"files/{about['name']}-{about['version']}.tgz"
        put(folder / path, content)
        dist = {"tarball": f"{url}/{path}", "shasum": hashlib.sha1(content).hexdigest()}
        dist["integrity"] = "sha512-" + base64.b64encode(hashlib.sha512(content).digest()).decode()
        releases[about["name"]][about["version"]] = about | {"dist": dist}
    for name, versions in releases.items():
        put(folder / name, json.dumps({"name": name, "dist-tags": {"latest": max(versions)}, "versions": versions}))


def cargo(folder, url):
    put(folder / "config.json", json.dumps({"dl": f"{url}/files"}))
    entries = []
    for version, tax in TAXES.items():
        manifest = f'[package]\nname = "prices"\nversion = "{version}"\nedition = "2021"\n'
        root = f"prices-{version}"
        crate = tgz({f"{root}/Cargo.toml": manifest, f"{root}/src/lib.rs": f"pub fn tax() -> u32 {{ {tax} }}\n"})
        put(folder / f"files/prices/{version}/download", crate)
        checksum = hashlib.sha256(crate).hexdigest()
        entries.append({"name": "prices", "vers": version, "deps": [], "features": {}, "cksum": checksum})
    put(folder / "pr/ic/prices", "\n".join(map(json.dumps, entries)))
    crates = {path.stem: path for path in REAL.glob("cargo/registry/cache/*/*.crate")}
    for cached in filter(Path.is_file, REAL.glob("cargo/registry/index/*/.cache/**/*")):
        entries = [json.loads(part) for part in cached.read_bytes().split(b"\0") if part.startswith(b"{")]
        entries = [it for it in entries if f"{it['name']}-{it['vers']}" in crates]
        put(folder / str(cached).split("/.cache/")[-1], "\n".join(map(json.dumps, entries)))
        for it in entries:
            put(folder / f"files/{it['name']}/{it['vers']}/download", crates[f"{it['name']}-{it['vers']}"].read_bytes())


def link_files(source, folder):
    if source.exists():
        shutil.copytree(source, folder, copy_function=os.symlink)


def maven(folder):
    link_files(REAL / "maven", folder)
    for metadata in folder.rglob("maven-metadata-central.xml"):
        metadata.rename(metadata.with_name("maven-metadata.xml"))
    for version, tax in TAXES.items():
        about = f"<groupId>test</groupId><artifactId>prices</artifactId><version>{version}</version>"
        pom = f"<project><modelVersion>4.0.0</modelVersion>{about}</project>".encode()
        for extension, content in {"pom": pom, "jar": zipped({"tax": str(tax)})}.items():
            name = f"test/prices/{version}/prices-{version}.{extension}"
            put(folder / name, content)
            put(folder / f"{name}.sha1", hashlib.sha1(content).hexdigest())


def go(folder):
    link_files(REAL / "go/cache/download", folder)
    module = "packages.test/prices"
    releases = folder / module / "@v"
    put(releases / "list", "".join(f"v{version}\n" for version in TAXES))
    for version, tax in TAXES.items():
        files = {"go.mod": f"module {module}\n", "prices.go": f"package prices\n\nfunc Tax() int {{ return {tax} }}\n"}
        put(releases / f"v{version}.info", json.dumps({"Version": f"v{version}"}))
        put(releases / f"v{version}.mod", files["go.mod"])
        put(releases / f"v{version}.zip", zipped({f"{module}@v{version}/{name}": it for name, it in files.items()}))
