# The commands for developers. Each says what it installs first, can be repeated, and leaves nothing running.

.DEFAULT_GOAL := help
.PHONY: help build demo test test-long test-all test-chaos test-fleet test-web test-security test-sandboxes test-harnesses test-forge test-scores test-hosts fuzz test-charts test-cluster test-dashboards test-platforms test-kernel test-compose test-packages package test-sim test-released bench lint fmt clean-services

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 16

build: ## the binary as it ships, target/dist/longshore
	cargo build --profile dist --locked

demo: ## builds zlib on a fleet of two workers and shows its output
	@scripts/demo.sh

test: ## all but the long tests, with their own RabbitMQ, Postgres and Docker Engines; then the short forms of charts and sandboxes
	@scripts/test.sh
	@$(MAKE) --no-print-directory --jobs 2 --output-sync test-charts test-sandboxes ROWS=short

test-long: ## the other Rust tests: long chains, gigabytes, the examples, slow faults, Docker's corners
	@scripts/test.sh --long

test-all: ## every suite in full, with a table; SUITES=chaos,fleet runs a part, SUITES=rest what has not passed yet
	@scripts/suites.sh all $(SUITES)

test-chaos: ## faults on a real fleet; ROWS=kill-worker,... selects some (`scripts/chaos.sh --list`)
	@scripts/chaos.sh $(ROWS)

test-fleet: ## snapshots, cache, cleanup, secrets and examples/ci.yaml on three hosts; ROWS=short or ROWS=fan-out,... (`scripts/test-fleet.sh --list`)
	@scripts/test-fleet.sh $(ROWS)

test-web: ## the page in headless Chromium, `longshore up`, and the API; ROWS=short as in CI; SCREENSHOTS=docs/screenshots renews the pictures
	@scripts/test-web.sh $(ROWS)

test-security: ## tries each promise of docs/security.md, and prints a table of claim, try and result; ROWS=short as in CI
	@scripts/test-security.sh $(ROWS)

test-sandboxes: ## E2B's Python SDK, the oldest and the newest that is served, against a fleet that is killed in parts; ROWS=short as in CI
	@scripts/test-sandboxes.sh $(ROWS)

test-harnesses: ## Inspect's own checks, the examples of Inspect and Harbor on two hosts, and E2B's SDK for JavaScript
	@scripts/test-sandboxes.sh harnesses

test-forge: ## repositories, with a real Gitea and by GitHub's published API; ROWS=short as in CI
	@scripts/test-forge.sh $(ROWS)

test-scores: ## the scores of evaluations, and rows compared with plain Docker; ROWS=short as in CI
	@scripts/test-scores.sh $(ROWS)

test-hosts: ## power cuts, full disks, busy registries and other trouble of hosts; ROWS=short as in CI
	@scripts/test-hosts.sh $(ROWS)

fuzz: ## ten minutes of libFuzzer for each of our parsers; FOR=60 TARGETS=proxy,rows runs less
	@scripts/fuzz.sh $(or $(FOR),600) $(TARGETS)

test-charts: ## renders and checks the Helm chart, and starts its pods (not with ROWS=short); RENEW=1 renews its README and the golden files
	@scripts/test-charts.sh $(ROWS)

test-cluster: ## helm install, upgrade from 0.2.0 and uninstall, against Kubernetes' API server and controllers
	@scripts/test-cluster.sh

test-dashboards: ## every panel and alert, on a fleet under load and faults that a real Prometheus scrapes
	@scripts/test-dashboards.sh

test-platforms: ## contracts, end-to-end tests and the demo on Debian trixie and sid; ROWS=short, trixie, sid, idle or costs
	@scripts/test-platforms.sh $(ROWS)

test-kernel: ## Debian trixie under qemu, with cgroup v2, systemd and AppArmor: the shipped units, and a user in the group docker
	@scripts/test-kernel.sh

test-compose: ## the commands of docs/guides/compose.md, with the Dockerfile and compose.yaml
	@scripts/test-compose.sh

test-packages: ## installs by cargo, from the archive and from the Debian package, and runs the demo with each
	@scripts/test-packages.sh

package: ## the release archive and the Debian package, in target/dist
	@scripts/package.sh

test-sim: ## 100,000 random schedules of faults in the simulator; SEED=n shows one, ROWS=short runs 1,500
	@scripts/test-sim.sh $(or $(SEED),$(ROWS))

test-released: ## the workers, clients and stored state of all releases with today's program
	@scripts/test-released.sh

bench: ## compares Longshore with Celery, BuildKit, SWE-ReX and docker; ROWS=chain10,idle RUNS=5, or ROWS=rest to continue
	@scripts/bench.sh $(if $(ROWS),--rows $(ROWS)) $(if $(RUNS),--runs $(RUNS))

lint: ## rustfmt, clippy, cargo-deny, shellcheck, Biome, Ruff and mypy, as in CI
	@scripts/lint.sh

fmt: ## formats the Rust code
	cargo fmt --all

clean-services: ## stops services that an interrupted test or demo has left running
	@scripts/clean-services.sh
