# The commands for developers. Each says what it installs first, can be repeated, and leaves nothing running.

.DEFAULT_GOAL := help
.PHONY: help build demo test test-long test-all test-chaos test-fleet test-web test-security test-init test-sandboxes test-harnesses test-forge test-runners test-scores test-hosts test-docker test-dockerfiles fuzz test-charts test-cluster test-dashboards test-platforms test-kernel test-compose test-packages package test-sim test-released bench lint fmt clean-services

help: ## prints this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 16

build: ## builds the release binary, target/dist/longshore
	cargo build --profile dist --locked

demo: ## builds zlib on a fleet of two workers and shows its output
	@scripts/demo.sh

test: ## runs all but the long tests, with their own RabbitMQ, Postgres and Docker Engines; then the short chart and sandbox suites
	@scripts/test.sh
	@$(MAKE) --no-print-directory --jobs 2 --output-sync test-charts test-sandboxes ROWS=short

test-long: ## runs the long Rust tests: long chains, gigabytes of data, the examples, slow faults and Docker's edge cases
	@scripts/test.sh --long

test-all: ## runs every suite in full and prints a table; SUITES=chaos,fleet selects suites, SUITES=rest those that have not passed yet
	@scripts/suites.sh all $(SUITES)

test-chaos: ## injects faults into a real fleet; ROWS=kill-worker,... selects some (`scripts/chaos.sh --list`)
	@scripts/chaos.sh $(ROWS)

test-fleet: ## tests snapshots, cache, cleanup, secrets and examples/ci.yaml on three hosts; ROWS=short or ROWS=fan-out,... (`scripts/test-fleet.sh --list`)
	@scripts/test-fleet.sh $(ROWS)

test-web: ## tests the web UI in headless Chromium, `longshore up`, and the API; ROWS=short runs CI's subset; SCREENSHOTS=docs/screenshots updates the screenshots
	@scripts/test-web.sh $(ROWS)

test-security: ## tests each promise of docs/security.md, and prints a table of the results; ROWS=short runs CI's subset
	@scripts/test-security.sh $(ROWS)

test-init: ## runs the pipelines of `longshore init` with the real tools, and compares real projects with plain Docker; ROWS=short runs CI's subset
	@scripts/test-init.sh $(ROWS)

test-sandboxes: ## tests the oldest and newest supported versions of E2B's Python SDK, also while parts of the fleet are killed; ROWS=short runs CI's subset
	@scripts/test-sandboxes.sh $(ROWS)

test-harnesses: ## runs Inspect's own checks, the Inspect and Harbor examples on two hosts, and E2B's JavaScript SDK
	@scripts/test-sandboxes.sh harnesses

test-forge: ## tests Git host support against a real Gitea and GitHub's published API description; ROWS=short runs CI's subset
	@scripts/test-forge.sh $(ROWS)

test-runners: ## runs Actions workflows with the real runners of Gitea and GitHub; ROWS=short runs CI's subset
	@scripts/test-runners.sh $(ROWS)

test-scores: ## tests the scores of evaluations, and compares row results with plain Docker; ROWS=short runs CI's subset
	@scripts/test-scores.sh $(ROWS)

test-hosts: ## tests power cuts, full disks, busy registries and other host faults; ROWS=short runs CI's subset
	@scripts/test-hosts.sh $(ROWS)

test-docker: ## tests `docker: true`, `push`, compose files and `longshore docker` with the Docker of Debian sid; ROWS=short runs CI's subset, with a stable Engine
	@scripts/test-docker.sh $(ROWS)

test-dockerfiles: ## compares the images found in random Dockerfiles with those that BuildKit resolves
	@scripts/test-dockerfiles.sh

fuzz: ## runs libFuzzer on each parser for ten minutes; FOR=60 TARGETS=proxy,rows runs less
	@scripts/fuzz.sh $(or $(FOR),600) $(TARGETS)

test-charts: ## renders and checks the Helm chart, and starts its pods (not with ROWS=short); RENEW=1 regenerates its README and the golden files
	@scripts/test-charts.sh $(ROWS)

test-cluster: ## tests helm install, upgrade from 0.2.0 and uninstall, against Kubernetes' API server and controllers
	@scripts/test-cluster.sh

test-dashboards: ## tests every panel and alert with a real Prometheus, which scrapes a fleet under load and faults
	@scripts/test-dashboards.sh

test-platforms: ## runs the contract tests, end-to-end tests and the demo on Debian trixie and sid; ROWS=short, trixie, sid, idle or costs
	@scripts/test-platforms.sh $(ROWS)

test-kernel: ## tests the shipped systemd units, and a user in the docker group, on Debian trixie under qemu with cgroup v2 and AppArmor
	@scripts/test-kernel.sh

test-compose: ## runs the commands of docs/guides/compose.md, with the Dockerfile and compose.yaml
	@scripts/test-compose.sh

test-packages: ## installs by cargo, from the archive and from the Debian package, and runs the demo with each
	@scripts/test-packages.sh

package: ## builds the release archive and the Debian package, in target/dist
	@scripts/package.sh

test-sim: ## runs 100,000 random schedules of faults in the simulator; SEED=n shows one, ROWS=short runs 1,500
	@scripts/test-sim.sh $(or $(SEED),$(ROWS))

test-released: ## tests the workers, clients and stored state of every release against the current program
	@scripts/test-released.sh

bench: ## compares Longshore with Celery, BuildKit, SWE-ReX and docker; ROWS=chain10,idle RUNS=5, or ROWS=rest to continue
	@scripts/bench.sh $(if $(ROWS),--rows $(ROWS)) $(if $(RUNS),--runs $(RUNS))

lint: ## runs rustfmt, clippy, cargo-deny, shellcheck, Biome, Ruff and mypy, as in CI
	@scripts/lint.sh

fmt: ## formats the Rust code
	cargo fmt --all

clean-services: ## stops services that an interrupted test or demo has left running
	@scripts/clean-services.sh
