#!/usr/bin/env bash
# Keeps what test runners write in NAME.xml here. It needs go, npm, g++ with GoogleTest, cmake, and pytest with
# pytest-rerunfailures.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd) work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# keep NAME: standard input, without what is of this machine.
keep() { sed -E "s,$work,/src,g; s, hostname=\"[^\"]*\",," >"$here/$1.xml"; }

echo 'module app' >go.mod
cat >port_test.go <<'END'
package app

import "testing"

func TestPasses(t *testing.T) {}
func TestFails(t *testing.T)  { t.Errorf("got %q", "<b>") }
func TestWaits(t *testing.T)  { t.Skip("not now") }
END
(go test -v || true) | go run github.com/jstemmer/go-junit-report/v2@v2.1.0 | keep go

cat >port.test.js <<'END'
describe("port", () => {
  test("passes", () => {});
  test("fails", () => expect("<b>").toBe("é"));
  test.skip("waits", () => {});
});
END
npm install --silent --no-audit --no-fund --prefix . jest jest-junit
npx jest --reporters jest-junit --noStackTrace || true
keep jest <junit.xml

cat >port.cc <<'END'
#include <gtest/gtest.h>
TEST(Port, Passes) {}
TEST(Port, DISABLED_Off) {}
TEST(Port, Waits) { GTEST_SKIP() << "not now"; }
struct Db : testing::Test {
  static void TearDownTestSuite() { FAIL() << "still open"; }
};
TEST_F(Db, Reads) {}
END
g++ port.cc -lgtest -lgtest_main -o port
./port --gtest_output=xml:junit.xml || true
keep googletest <junit.xml

cat >CMakeLists.txt <<'END'
cmake_minimum_required(VERSION 3.21)
project(port NONE)
enable_testing()
add_test(passes true)
add_test(fails sh -c "echo no port; false")
add_test(off true)
add_test(waits sh -c "exit 77")
add_test(unbuilt ./unbuilt)
set_tests_properties(off PROPERTIES DISABLED ON)
set_tests_properties(waits PROPERTIES SKIP_RETURN_CODE 77)
END
cmake -B build
ctest --test-dir build --output-junit junit.xml || true
keep ctest <build/junit.xml

cat >test_port.py <<'END'
import pytest
tries = []
@pytest.fixture
def port():
    yield
    raise OSError("still open")
def test_passes(): pass
@pytest.mark.flaky(reruns=2)
def test_wavers():
    tries.append(1)
    assert len(tries) == 2, "not yet"
@pytest.mark.flaky(reruns=2)
def test_fails(): assert False, "never"
def test_fails_twice(port): assert False, "no port"
END
echo 'import nothing' >test_broken.py
pytest --junitxml=junit.xml --continue-on-collection-errors --tb=line || true
sed -E 's,[^ ]*/lib/python,/lib/python,' junit.xml | keep pytest-reruns

mkdir -p repeated/broken
cd repeated
echo 'module app' >go.mod
cat >port_test.go <<'END'
package app

import (
	"os"
	"testing"
)

func TestPasses(t *testing.T) {}
func TestFails(t *testing.T)  { t.Error("never") }
func TestWavers(t *testing.T) {
	if os.Mkdir("tried", 0o755) == nil {
		t.Error("not yet")
	}
}
END
printf 'package broken\nvar port int = "80"\n' >broken/broken_test.go
(go test -v -count=2 ./... 2>&1 || true) | go run github.com/jstemmer/go-junit-report/v2@v2.1.0 | keep go-repeated

cat >port.test.mjs <<'END'
import { after, describe, test } from "node:test";
Error.stackTraceLimit = 0;
describe("a", () => test("works", () => { throw new Error("no port"); }));
describe("b", () => test("works", () => {}));
test("later", { todo: true }, () => { throw new Error("not written"); });
describe("db", () => after(() => { throw new Error("still open"); }));
END
(node --test --test-reporter=junit port.test.mjs || true) | keep node
