"""Small projects. Each adds a fee and the tax of the library `prices` to a price, and has a test that prints the total.

With a fee of 1 and a tax of 20, the total is 121. The test fails if the total exceeds 200.
"""

import json
from dataclasses import dataclass, field, replace


@dataclass(frozen=True)
class Project:
    language: str
    files: dict
    # The source file that holds the fee. The number follows `FEE = ` or `FEE: u32 = `.
    source: str
    # The file that asks for version 1.0.0 of `prices`.
    manifest: str
    # The command by which the project's author updates the lock file. It runs in the language's image.
    lock: str = ""
    # What the author's earlier commands have left in the work tree, and Git may or may not ignore.
    leftovers: dict = field(default_factory=dict)

    def but(self, files, without=(), **changes):
        kept = {name: text for name, text in self.files.items() if name not in without}
        return replace(self, files=kept | files, **changes)

    def files_in(self, directory):
        return {f"{directory}/{name}": text for name, text in self.files.items()}


PYPROJECT = """\
[build-system]
requires = [
    "setuptools",  # [not a table]
]
build-backend = "setuptools.build_meta"

[project]
name = "shop"
version = "0.1.0"
requires-python = '>= 3.11, <3.12'
dependencies = [
    "prices==1.0.0",
]
optional-dependencies.'test' = ["pytest"]
"""

PIP = Project(
    "python",
    {
        "pyproject.toml": PYPROJECT,
        "src/shop/__init__.py": "import prices\nfrom shop.fee import FEE\n\nTOTAL = 100 + FEE + prices.tax()\n",
        "src/shop/fee.py": "FEE = 1\n",
        "tests/test_shop.py": "import shop\n\n\ndef test_total(capsys):\n    with capsys.disabled():\n"
        '        print("total", shop.TOTAL)\n    assert shop.TOTAL <= 200\n',
    },
    source="src/shop/fee.py",
    manifest="pyproject.toml",
    leftovers={".venv/pyvenv.cfg": "home = /nowhere\n"},
)

# The line `.` installs a copy of the project, which would not see an edit.
REQUIREMENTS = PIP.but(
    {
        "pyproject.toml": PYPROJECT.replace('"prices==1.0.0"', '"prices"') + '[dependency-groups]\ndev = ["pytest"]\n',
        "requirements.txt": "prices==1.0.0  # the tax\r\n.\r\n",
    },
    manifest="requirements.txt",
)

SETUP_PY = PIP.but(
    {
        "setup.py": 'from setuptools import setup\n\nNEEDS = ["prices==1.0.0"]\nopen("src/shop/fee.py").close()\n'
        'setup(name="shop", install_requires=NEEDS, extras_require={"test": ["pytest"]})\n'
    },
    without=["pyproject.toml"],
)

SETUP_CFG = PIP.but(
    {
        "pyproject.toml": '[build-system]\nrequires = ["setuptools"]\nbuild-backend = "setuptools.build_meta"\n',
        "setup.cfg": "[metadata]\nname = shop\nversion = attr: shop.fee.FEE\nlong_description = file: README\n"
        "[options]\npackage_dir =\n  =src\npackages = find:\ninstall_requires =\n  prices==1.0.0\n"
        "[options.packages.find]\nwhere = src\n[options.extras_require]\ntest = pytest\n",
        "README": "A shop.\n",
    }
)

UV = PIP.but({}, lock="pip install --quiet uv && uv lock")

POETRY = PIP.but(
    {
        "pyproject.toml": """\
[tool.poetry]
name = "shop"
version = "0.1.0"
packages = [{include = "shop", from = "src"}]

[tool.poetry.dependencies]
python = "~3.11"
prices = "1.0.0"

[[tool.poetry.source]]
name = "ours"
url = "INDEX/pypi"
"""
    },
    lock="python -m venv /tmp/poetry && /tmp/poetry/bin/pip install --quiet poetry && /tmp/poetry/bin/poetry lock",
)

# The tests import what `build` has written, as in a TypeScript project.
SCRIPTS = {"build": "mkdir -p dist && cp src/*.js dist/", "test": "node shop.test.js"}
PACKAGE = {"name": "shop", "private": True, "scripts": SCRIPTS, "dependencies": {"prices": "1.0.0"}}

NPM = Project(
    "node",
    {
        "package.json": json.dumps(PACKAGE, indent=2) + "\n",
        ".gitignore": "node_modules\n/dist\n.pnp.*\n.yarn\n",
        "src/shop.js": 'exports.total = 100 + require("./fee").FEE + require("prices").tax();\n',
        "src/fee.js": "exports.FEE = 1;\n",
        "shop.test.js": 'const { total } = require("./dist/shop");\n'
        'require("node:test")("the sum", () => {\n  console.log("total", total);\n'
        '  require("node:assert").ok(total <= 200);\n});\n',
    },
    source="src/fee.js",
    manifest="package.json",
    lock="npm install --package-lock-only --no-audit",
    leftovers={"dist/fee.js": "exports.FEE = 1;\n", "node_modules/prices/index.js": "exports.tax = () => 0;\n"},
)

# The installation itself builds the project.
PREPARE = NPM.but({"package.json": NPM.files["package.json"].replace('"build"', '"prepare"')})

PNPM = NPM.but({}, lock="npm install --global pnpm && pnpm install --lockfile-only", leftovers={})

YARN_1 = NPM.but({}, lock="npm install --global yarn && yarn install", leftovers={})

YARN_4 = NPM.but(
    {".yarnrc.yml": 'npmRegistryServer: "INDEX/npm"\nunsafeHttpWhitelist: ["*"]\nenableTelemetry: false\n'},
    lock="npm install --global @yarnpkg/cli-dist && yarn install",
    leftovers={},
)

# `download.py` fetches these. Each writes another format of the lock file.
MODERN_YARNS = ["2.4.2", "3.8.7", "4.10.3"]

CARGO = Project(
    "rust",
    {
        "Cargo.toml": '[package]\nname = "shop"\nversion = "0.1.0"\nedition = "2021"\n\n'
        '[dependencies]\nprices = "=1.0.0"\n',
        ".cargo/config.toml": 'source.crates-io.replace-with = "ours"\nsource.ours.registry = "sparse+INDEX/cargo/"\n',
        "src/lib.rs": "mod fee;\n\npub fn total() -> u32 {\n    100 + fee::FEE + prices::tax()\n}\n",
        "src/fee.rs": "pub const FEE: u32 = 1;\n",
        "tests/total.rs": "use std::io::Write;\n\n#[test]\nfn sum() {\n"
        '    writeln!(std::io::stdout(), "total {}", shop::total()).unwrap();\n    assert!(shop::total() <= 200);\n}\n',
    },
    source="src/fee.rs",
    manifest="Cargo.toml",
    lock="cargo generate-lockfile",
)

GO = Project(
    "go",
    {
        "go.mod": "module packages.test/shop\n\ngo 1.19\n\nrequire packages.test/prices v1.0.0\n",
        "shop.go": 'package shop\n\nimport "packages.test/prices"\n\n'
        "func Total() int { return 100 + FEE + prices.Tax() }\n",
        "fee.go": "package shop\n\nconst FEE = 1\n",
        # `go test ./...` hides the output of a test that passes, so the test writes to the output of `go`.
        "shop_test.go": 'package shop\n\nimport (\n\t"fmt"\n\t"os"\n\t"testing"\n)\n\n'
        "func TestSum(t *testing.T) {\n"
        '\tlog, _ := os.OpenFile(fmt.Sprintf("/proc/%d/fd/1", os.Getppid()), os.O_WRONLY, 0)\n'
        '\tfmt.Fprintln(log, "total", Total())\n\tif Total() > 200 {\n\t\tt.Fail()\n\t}\n}\n',
    },
    source="fee.go",
    manifest="go.mod",
    lock="go mod tidy",
)

POM_PRICES = "<dependency><groupId>test</groupId><artifactId>prices</artifactId><version>1.0.0</version></dependency>"
POM = f"""\
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>test</groupId><artifactId>shop</artifactId><version>0.1.0</version>
  <properties>
    <maven.compiler.source>17</maven.compiler.source><maven.compiler.target>17</maven.compiler.target>
  </properties>
  <dependencies>
    {POM_PRICES}
    <dependency><groupId>junit</groupId><artifactId>junit</artifactId><version>4.13.2</version></dependency>
  </dependencies>
</project>
"""

# The Java library has no classes. Its tax is a resource.
JAVA = {
    "src/main/java/Fee.java": "class Fee {\n  static final int FEE = 1;\n}\n",
    "src/test/java/ShopTest.java": "public class ShopTest {\n  @org.junit.Test\n  public void sum() {\n"
    '    int total = 100 + Fee.FEE + new java.util.Scanner(Fee.class.getResourceAsStream("/tax")).nextInt();\n'
    '    System.out.println("total " + total);\n    org.junit.Assert.assertTrue(total <= 200);\n  }\n}\n',
}

MAVEN = Project("maven", JAVA | {"pom.xml": POM}, source="src/main/java/Fee.java", manifest="pom.xml")

GRADLE = Project(
    "gradle",
    JAVA
    | {
        "settings.gradle": 'rootProject.name = "shop"\n',
        "build.gradle": """\
plugins { id "java" }
repositories { maven { url = "INDEX/maven"; allowInsecureProtocol = true } }
dependencies {
    implementation "test:prices:1.0.0"
    testImplementation "junit:junit:4.13.2"
}
test { testLogging.showStandardStreams = true }
""",
    },
    source="src/main/java/Fee.java",
    manifest="build.gradle",
)

# Has no library, and so a tax of its own.
CMAKE = Project(
    "cmake",
    {
        "CMakeLists.txt": 'cmake_minimum_required(VERSION 3.20)\nproject(shop C)\noption(SHOP_BUILD_TESTS "" OFF)\n'
        "if(SHOP_BUILD_TESTS)\n  enable_testing()\n  add_executable(sum sum.c)\n  add_test(sum sum)\nendif()\n",
        "fee.h": "const int FEE = 1;\n",
        "sum.c": '#include "fee.h"\nint main(void) { return 100 + FEE + 20 > 200; }\n',
    },
    source="fee.h",
    manifest="CMakeLists.txt",
)
