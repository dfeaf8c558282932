"""Downloads the projects of `releases.py`, and what they depend on: `download.py FOLDER DEBIAN_MIRROR`.

A release is unpacked into FOLDER/sources/NAME/VERSION. The dependencies stay in the caches of their package managers,
from which `indexes.py` serves them.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import projects
from releases import JAVA_OPTIONS, PROJECTS

FOLDER, DEBIAN = Path(sys.argv[1]), sys.argv[2].rstrip("/")
PIP = [sys.executable, "-m", "pip", "--python", "/usr/bin/python3", "download"]
PIP += ["--quiet", "--disable-pip-version-check"]
MAVEN = ["/usr/share/maven/bin/mvn", "--batch-mode", "--quiet", f"-Dmaven.repo.local={FOLDER}/maven"]
MAVEN += ["-Dmaven.test.failure.ignore"]
ENV = os.environ | {"GOMODCACHE": f"{FOLDER}/go", "GOFLAGS": "-modcacherw", "npm_config_cache": f"{FOLDER}/npm"}
ENV["JAVA_TOOL_OPTIONS"] = JAVA_OPTIONS
# The images have Debian's Maven, JDK and Python, and what a project needs depends on their versions.
ENV["JAVA_HOME"] = str(Path("/usr/bin/javac").resolve().parents[1])


def run(*command, cwd, **variables):
    return subprocess.run(command, cwd=cwd, env=ENV | variables, check=True, stdout=subprocess.PIPE, text=True).stdout


def fetch(language, package, version, work):
    """Downloads a release's archive into the empty folder `work`."""
    if language == "python":
        run(*PIP, "--no-deps", "--no-binary", package, f"{package}=={version}", cwd=work)
    elif language == "node":
        run("npm", "pack", "--silent", f"{package}@{version}", cwd=work)
    elif language == "rust":
        urllib.request.urlretrieve(
            f"https://static.crates.io/crates/{package}/{package}-{version}.crate", work / "a.tgz"
        )
    elif language == "maven":
        group, name = package.split(":")
        path = f"{group.replace('.', '/')}/{name}/{version}/{name}-{version}-source-release.zip"
        urllib.request.urlretrieve(f"https://repo.maven.apache.org/maven2/{path}", work / "a.zip")
    else:
        path = f"pool/main/{package[0]}/{package}/{package}_{version}.orig.tar.gz"
        urllib.request.urlretrieve(f"{DEBIAN}/{path}", work / "a.tgz")


def unpack(language, package, version, to):
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        if language == "go":
            root = Path(json.loads(run("go", "mod", "download", "-json", f"{package}@{version}", cwd=work))["Dir"])
        else:
            fetch(language, package, version, work)
            (archive,) = work.iterdir()
            shutil.unpack_archive(archive, work / "files")
            (root,) = (work / "files").iterdir()
        shutil.copytree(root, to, dirs_exist_ok=True)
    run("chmod", "-R", "u+w,a+rX", ".", cwd=to)
    # Publishing a crate rewrites its manifest, and keeps the author's. The lock file belongs to the rewritten one.
    if language == "rust":
        (to / "Cargo.toml.orig").replace(to / "Cargo.toml")
        (to / "Cargo.lock").unlink(missing_ok=True)


def fetch_dependencies(language, source):
    with tempfile.TemporaryDirectory() as name:
        work = shutil.copytree(source, Path(name) / "project")
        if language == "python" and (work / "requirements/tests.txt").exists():
            run(*PIP, "--only-binary", ":all:", "--dest", FOLDER / "wheels", "-r", "requirements/tests.txt", cwd=work)
        elif language == "node":
            run("npm", "install", "--silent", "--ignore-scripts", "--no-audit", cwd=work)
        elif language == "rust":
            # Outside the project, rustup does not read the project's choice of a toolchain.
            run(
                "cargo",
                "fetch",
                "--quiet",
                "--manifest-path",
                work / "Cargo.toml",
                cwd=name,
                CARGO_HOME=f"{FOLDER}/cargo",
            )
        elif language == "go":
            run("go", "mod", "download", "all", cwd=work)
        elif language == "maven":
            # Maven fetches some plugins only when it runs them.
            run(*MAVEN, "clean", "verify", cwd=work)


def download(project, version):
    to = FOLDER / "sources" / project.name / version
    if to.exists():
        return
    print(f"downloading {project.package} {version} and its dependencies into {FOLDER}", file=sys.stderr)
    new = to.with_name("new")
    shutil.rmtree(new, ignore_errors=True)
    for directory, package in ({".": project.package} | project.members).items():
        unpack(project.language, package, version, new / directory)
    fetch_dependencies(project.language, new)
    new.rename(to)


def download_java_tools():
    """The plugins and the JUnit of the small Maven and Gradle projects."""
    to = FOLDER / "java-tools"
    pom = projects.POM.replace(projects.POM_PRICES, "")
    if (to / "wanted").exists() and (to / "wanted").read_text() == pom:
        return
    (to / "src/test/java").mkdir(parents=True, exist_ok=True)
    (to / "src/test/java/EmptyTest.java").write_text("public class EmptyTest {}")
    (to / "pom.xml").write_text(pom)
    run(*MAVEN, "clean", "verify", "dependency:go-offline", cwd=to)
    (to / "wanted").write_text(pom)


def download_yarns():
    packages = [f"@yarnpkg/cli-dist@{version}" for version in projects.MODERN_YARNS]
    run("npm", "cache", "add", "--silent", "--prefer-offline", *packages, cwd=FOLDER)


for real in PROJECTS:
    for release in real.releases:
        download(real, release)
download_java_tools()
download_yarns()
