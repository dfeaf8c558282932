# The commands for developers. Each says what it installs first, can be repeated, and leaves nothing running.

.DEFAULT_GOAL := help
.PHONY: help build demo test test-all test-long test-chaos fuzz bench lint fmt package clean-services

help:
	@sed -n 's/^\([a-z%-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | sed 's/%/SUITE/' | expand -t 16

demo: ## builds zlib on a fleet of two workers and shows its output
	@scripts/demo.sh

build: ## builds the release binary, target/dist/longshore
	cargo build --profile dist --locked

package: ## builds the release archive, the Debian package and the wheels, in target/dist
	@scripts/package.sh

test: ## runs the Rust tests except the long ones, and CI's tests of the chart and of sandboxes
	@scripts/test.sh
	@$(MAKE) --no-print-directory --jobs 2 --output-sync test-charts test-sandboxes TIER=short

test-%: ## runs a suite of tests/README.md; TIER=short selects CI's part, and ARGS go to the suite
	@if [ -x scripts/$@.sh ]; then scripts/$@.sh $(filter short,$(TIER)) $(ARGS); \
	else scripts/setup.sh python && tests/run $* $(addprefix --,$(filter short,$(TIER))) $(ARGS); fi

test-long:
	@scripts/test.sh --long

test-chaos:
	@scripts/chaos.sh $(ARGS)

test-all: ## runs every suite; SUITES=chaos,fleet selects some, SUITES=rest those that have not passed
	@scripts/suites.sh all $(SUITES)

fuzz: ## fuzzes each parser for ten minutes; FOR=60 TARGETS=proxy,rows runs less
	@scripts/fuzz.sh $(or $(FOR),600) $(TARGETS)

bench: ## runs the benchmarks; ROWS=chain10,idle selects rows of their table, ROWS=rest continues
	@scripts/bench.sh $(if $(ROWS),--rows $(ROWS)) $(if $(RUNS),--runs $(RUNS)) $(ARGS)

lint: ## runs all linters and type checkers, as in CI
	@scripts/lint.sh

fmt: ## formats the Rust code
	cargo fmt --all

clean-services: ## stops services that an interrupted test or demo has left running
	@scripts/clean-services.sh
