#!/usr/bin/env bash
# Lets each tool fail, and keeps what it prints in NAME.log here. It needs gcc, make, cargo, go, npm, mvn and pytest.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd) work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# record NAME COMMAND: in a directory with the files that standard input has, each after a line `--- PATH`.
record() {
    mkdir "$work/$1"
    cd "$work/$1"
    awk '/^--- / { file = $2; system("mkdir -p $(dirname " file ")"); next } { print >file }'
    if sh -c "$2" >"$work/log" 2>&1; then echo "$1 has not failed" >&2 && exit 1; fi
    sed -E "s,$work/$1,/src,g; /^(\[INFO\] )?Download(ing|ed)/d; s, +$,," "$work/log" >"$here/$1.log"
}

record gcc 'make -k CFLAGS=-Wall a.o' <<'END'
--- a.c
int parse(void) {
    int unused;
    return lenght;
}
END
record ld 'make a' <<'END'
--- a.c
int parse(void);
int main(void) { return parse(); }
END
record rustc 'cargo build --offline' <<'END'
--- Cargo.toml
[package]
name = "app"
edition = "2024"
--- src/main.rs
fn main() {
    let port: u16 = "80";
}
END
record go 'go build .' <<'END'
--- go.mod
module app
--- main.go
package main

func main() { foo() }
END
record tsc 'npx --yes --package typescript tsc --noEmit src/a.ts' <<'END'
--- src/a.ts
const port: number = "80";
END
record maven 'mvn --batch-mode compile' <<'END'
--- pom.xml
<project>
  <modelVersion>4.0.0</modelVersion><groupId>org.example</groupId><artifactId>app</artifactId><version>1</version>
  <properties><maven.compiler.source>11</maven.compiler.source><maven.compiler.target>11</maven.compiler.target></properties>
</project>
--- src/main/java/App.java
class App { int port = "80"; }
END
record pytest 'pytest --no-header -s' <<'END'
--- test_app.py
def test_a_refusal():
    print("error: this one is expected")


def test_the_port():
    port = "80"
    assert port == 80
END
