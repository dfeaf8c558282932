#!/usr/bin/env bash
# Lets each tool fail, and keeps what it prints in NAME.log here. It needs gcc, g++ with GoogleTest, make, cmake,
# cargo, go, npm, mvn and pytest.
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
rust_tests() {
    cat <<'END'
--- lib.rs
#[test] #[should_panic] fn a_refuses() { panic!("expected") }
#[test] fn b_catches() { std::thread::spawn(|| panic!("caught")).join().unwrap_err(); }
#[test] fn c_parses() { assert_eq!(80, 81); }
END
}
export RUST_BACKTRACE=0
rust_tests | record rust-test 'rustc --test lib.rs && ./lib --test-threads 1'
rust_tests | record rust-nocapture 'rustc --test lib.rs && ./lib --test-threads 1 --nocapture'
rust_tests | record rust-show-output 'rustc --test lib.rs && ./lib --test-threads 2 --show-output'
rust_tests | record rust-parallel 'rustc --test lib.rs && ./lib --test-threads 3 --nocapture'
rust_tests | record rust-passed 'rustc --test lib.rs && ./lib --nocapture --skip c_ && mkae'
record rust-result 'rustc --test lib.rs && ./lib --test-threads 1 --show-output' <<'END'
--- lib.rs
#[test] #[should_panic] fn a_refuses() { panic!("expected") }
#[test] fn b_parses() -> Result<(), &'static str> { Err("no port") }
END
record assert 'make a && ./a' <<'END'
--- a.c
#include <assert.h>
int main(void) { assert(80 == 81); }
END
record python-assert 'python3 a.py' <<'END'
--- a.py
assert 80 == 81
END
record googletest 'g++ a.cc -lgtest -lgtest_main && ./a.out' <<'END'
--- a.cc
#include <gtest/gtest.h>
TEST(Port, Parses) { EXPECT_EQ(80, 81); }
END
record ctest 'cmake -B build && ctest --test-dir build' <<'END'
--- CMakeLists.txt
cmake_minimum_required(VERSION 3.21)
project(port NONE)
enable_testing()
add_test(parses false)
END
record pytest-quiet 'pytest --no-header --tb=no' <<'END'
--- test_app.py
def test_the_port():
    assert 80 == 81
END
