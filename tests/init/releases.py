"""Real projects, as their authors have published them. `download.py` fetches two releases of each."""

from dataclasses import dataclass, field

# Saves processor time: a short Java program needs no optimisation, and a formatter takes longer than the tests.
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dspotless.check.skip=true"


@dataclass(frozen=True)
class RealProject:
    name: str
    language: str
    # The package's name in its registry.
    package: str
    # The release to start from, and the one after it.
    releases: tuple
    # The commands by which the project's authors test a fresh clone.
    commands: str
    # Where the project has a version, and a dependency that it needs: a file and a pattern of the text to change.
    version: tuple = ()
    dependency: tuple = ()
    # What the commands need beside the language's image. It runs as root.
    tools: str = ""
    # The other packages of a workspace, by their directories. Each has the same releases.
    members: dict = field(default_factory=dict)


def of_npm(name, releases, dependency):
    version, needed = ("package.json", r'(?<="version": ")'), ("package.json", rf'"{dependency}": "[^"]*",?')
    return RealProject(name, "node", name, releases, "npm install --no-audit && npm test", version, needed)


def of_go(module, releases, dependency=None):
    needed = ("go.mod", rf".*{dependency}.*") if dependency else ()
    return RealProject(module.split("/")[-1], "go", module, releases, "go test ./...", dependency=needed)


CARGO_VERSION = ("Cargo.toml", r'(?<=\nversion = ")')
IN_VENV = "python -m venv ~/venv && . ~/venv/bin/activate && "

PROJECTS = [
    # A native extension, and the dependencies of its tests in tox.ini.
    RealProject(
        "markupsafe",
        "python",
        "markupsafe",
        ("3.0.1", "3.0.2"),
        "/opt/tox/bin/tox run -e py",
        version=("pyproject.toml", r'(?<=\nversion = ")'),
        dependency=("requirements/tests.txt", r"pytest==.*"),
        tools="python -m venv /opt/tox && /opt/tox/bin/pip install tox",
    ),
    # A dynamic version: setup.py imports the package.
    RealProject(
        "inflection",
        "python",
        "inflection",
        ("0.5.0", "0.5.1"),
        IN_VENV + "pip install pytest --editable . && pytest",
        version=("inflection.py", r"(?<=__version__ = ')"),
    ),
    of_npm("json-stable-stringify", ("1.0.0", "1.0.1"), "jsonify"),
    of_npm("deep-is", ("0.1.3", "0.1.4"), "tape"),
    of_npm("shell-quote", ("1.6.0", "1.6.1"), "array-filter"),
    # Its feature `no-panic` links only in an optimised build.
    RealProject("itoa", "rust", "itoa", ("1.0.10", "1.0.11"), "cargo test", CARGO_VERSION),
    # Some tests are behind a feature.
    RealProject(
        "heck",
        "rust",
        "heck",
        ("0.4.0", "0.4.1"),
        "cargo test && cargo test --features unicode",
        CARGO_VERSION,
        dependency=("Cargo.toml", r"unicode-segmentation = .*"),
    ),
    # A workspace with a procedural macro.
    RealProject(
        "with_builtin_macros",
        "rust",
        "with_builtin_macros",
        ("0.0.3", "0.1.0"),
        "cargo test --workspace",
        CARGO_VERSION,
        dependency=("Cargo.toml", r"\[dependencies.proc_macros\][^\[]*"),
        members={"src": "with_builtin_macros-proc_macros"},
    ),
    # One of its tests fails for root.
    of_go("github.com/spf13/cobra", ("v1.8.0", "v1.8.1"), "pflag"),
    of_go("github.com/hashicorp/go-multierror", ("v1.1.0", "v1.1.1"), "errwrap"),
    of_go("github.com/mitchellh/go-wordwrap", ("v1.0.0", "v1.0.1")),
    RealProject(
        "plexus-interpolation",
        "maven",
        "org.codehaus.plexus:plexus-interpolation",
        ("1.27", "1.28"),
        "mvn --batch-mode verify",
        version=("pom.xml", r"(?<=interpolation</artifactId>\n  <version>)"),
        dependency=("pom.xml", r"(?s)<dependency>.*?</dependency>"),
    ),
    # The releases of Debian 12 and 13.
    RealProject(
        "cjson",
        "cmake",
        "cjson",
        ("1.7.15", "1.7.18"),
        "cmake -B build && cmake --build build --parallel 2 && ctest --test-dir build --no-tests=error",
        version=("cJSON.h", r"(?<=#define CJSON_VERSION_MAJOR )"),
    ),
]
