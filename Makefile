# The commands of the project. `make demo` is the first one to try, `make test` the second.
#
#   make demo     build, then show a cluster that answers the 22 queries of TPC-H   (DEMO_ARGS="--executors 4")
#                 It and `make build` leave out the database, Kafka and lake connectors (CONNECTORS=all, or postgres,delta)
#                 and `ancho bench`                                                (BENCH=yes)
#   make test     all tests, of the long series a sample; a filter builds only what it runs (TEST_ARGS="snapshots::")
#   make test-crate    the tests of one crate                                       (CRATE=ancho-sql)
#   make test-full     the same with the long series in full, and an upgrade from the last release
#   make test-ignored  the tests marked #[ignore]: measurements, TPC-H at scale 1, an hour of mixed use (ANCHO_SOAK_SECONDS=3600)
#   make nightly  both, with 2,000 random histories of each kind (RUNS=2000), as many seeds of the simulation, and more faults
#   make test-history  transactions under random faults, checked for serializability (MINUTES=30 SEED=1)
#   make release  the optimised binary, $(CARGO_TARGET_DIR)/release/ancho (cold: 1 to 3 hours on 2 cores)
#   make install  it, with systemd units and shell completions                      (PREFIX=/usr/local)
#   make dist     the same as an archive
#   make bench    TPC-H measured with it against DuckDB and DataFusion              (SCALE=1 EXECUTORS=2)
#   make bench-tpcds  TPC-DS measured and verified with it against DuckDB           (SCALE=1 EXECUTORS=2)
#   make bench-events  event analytics, the same way                                (SCALE=1 EXECUTORS=2)
#   make bench-scale-out  speed-up of TPC-H on 1, 2, 4 and 8 executors              (SCALE=1)
#   make bench-clients    TPC-H from concurrent clients, against the peers          (CLIENTS=8 PEERS=duckdb)
#   make bench-secure     TPC-H with TLS and authentication against without        (SCALE=1 EXECUTORS=2)
#   make bench-refresh    the copy of PostgreSQL tables, and the lag of their changes (SCALE=1 RATE=5000 DURATION=2m)
#   make bench-short      look-ups and small writes, against DuckDB and PostgreSQL  (SCALE=1 EXECUTORS=2 SHORT_ARGS="--only inserts")
#   make bench-dashboard  short queries against DuckDB, and beside other work       (SCALE=1 EXECUTORS=2 DASHBOARD_ARGS="--only import")
#   make bench-aged       tables that are written to, against DuckDB                (EXECUTORS=2 AGED_ARGS="--only updates")
#   make bench-store      lost disks, moves and commits with a slow object store    (SCALE=1 STORE_ARGS="--only commits")
#   make bench-schema     changes of columns, and queries under a row policy        (EXECUTORS=2 SCHEMA_ARGS="--rows 1000000")
#   make bench-pipeline   JSON paths, Kafka topics and incremental views            (EXECUTORS=2 PIPELINE_ARGS="--only lag")
#   make bench-storage    writes and size against DuckDB, and each storage feature  (SCALE=1 EXECUTORS=2 STORAGE_ARGS="--only peers")
#   make docs     rewrite the generated parts of the manual
#   make manual   build the manual as a site with search, and check its links       (MANUAL_DIR=/tmp/manual)
#   make serve-manual  the same, then serve it at http://127.0.0.1:8000             (MANUAL_PORT=8000)
#   make check    what a change must pass: format and lints of Rust and Python
#   make deny     check third-party crates against deny.toml                        (DENY="licenses bans sources")
#   make fmt      format the code
#   make lint     lints only
#
# The target directory lies outside of the checkout and can be set: make demo CARGO_TARGET_DIR=/tmp/target

CARGO_TARGET_DIR ?= $(HOME)/.cache/ancho/target
export CARGO_TARGET_DIR

# Two debug builds (see Cargo.toml): `quick` builds sooner, `gate` runs the tests sooner. PROFILE=… chooses one for both.
TEST_PROFILE := $(or $(PROFILE),gate)
PROFILE ?= quick
ANCHO = $(CARGO_TARGET_DIR)/$(PROFILE)/ancho

# Of the connectors (the features in cli/Cargo.toml), `make build` has `all`, `none` or a list. Tests and releases have all.
CONNECTORS ?= $(if $(filter quick,$(PROFILE)),none,all)
BENCH ?= $(if $(filter quick,$(PROFILE)),no,yes)
CHOSEN = $(filter-out none,$(CONNECTORS)) $(if $(filter yes,$(BENCH)),,no-bench)
# `CONNECTORS=all` is the default build, which has `ancho bench` too.
FEATURES = $(if $(filter all,$(CONNECTORS)),$(AS_TESTS),--no-default-features $(addprefix --features=,$(CHOSEN)))
# The features of the tests, so that a debug build with all connectors shares its dependencies with them.
TEST_FEATURES = --features=ancho-features/tests --features=ancho-sources/all
AS_TESTS = $(if $(filter release,$(PROFILE)),,$(TEST_FEATURES))

# The build of the tests also runs the lints, where clippy is installed.
LINTER := $(shell clippy-driver --version >/dev/null 2>&1 && echo "$(CURDIR)/.ci/rustc")
ifeq ($(TEST_PROFILE),gate)
build-tests test test-crate test-full test-ignored test-history nightly docs: export RUSTC_WORKSPACE_WRAPPER = $(LINTER)
endif
lint-rust: export RUSTC_WORKSPACE_WRAPPER = $(LINTER)

PYTHON_VERSION := $(shell cat .python-version)
PYTHON := python$(PYTHON_VERSION)
# $(call venv,DIRECTORY,REQUIREMENTS_FILE). The tests use the same directories.
venv = benchmarks/python/venv.sh $(PYTHON_VERSION) "$(1)" "$$(cat $(2))"

DEMO_ARGS ?=
TEST_ARGS ?=
RUNS ?= 2000
SCALE ?= 1
EXECUTORS ?= 2
CLIENTS ?= 8
PEERS ?= duckdb
RATE ?= 5000
DURATION ?= 2m
SHORT_ARGS ?=
DASHBOARD_ARGS ?=
STORAGE_ARGS ?=
BENCH_ARGS ?= --verify --peers duckdb,datafusion

.DEFAULT_GOAL := demo
.PHONY: demo build build-tests test test-crate test-full test-ignored nightly docs release bench bench-tpcds bench-events bench-scale-out bench-clients bench-secure bench-refresh bench-short bench-dashboard bench-aged bench-store bench-schema bench-pipeline bench-storage check fmt lint lint-rust lint-python setup setup-python setup-tests

setup:
	@sh deploy/setup.sh

setup-python:
	@sh deploy/setup.sh python

setup-tests: setup
	@sh deploy/setup.sh tests

# Of a first `make build` on 2 cores. Connectors, `ancho bench` and the profile `gate` build more than the demo does.
IS_DEMO_BUILD = $(filter quick/none/no,$(PROFILE)/$(CONNECTORS)/$(BENCH))
BUILD_TIME = $(if $(filter release,$(PROFILE)),1 to 3 hours,$(if $(IS_DEMO_BUILD),10 to 40 minutes,up to 90 minutes))

# `--workspace` here and below: the same features for everything, so that nothing is compiled twice.
build: setup
	@if [ ! -x "$(ANCHO)" ]; then \
	  echo "Building Ancho for the first time: $(BUILD_TIME) on 2 cores (the query engine is large)."; \
	  echo "Later builds with the same options take seconds. The result stays in $(CARGO_TARGET_DIR)."; \
	fi
	cargo build --locked --workspace --bin ancho --profile $(PROFILE) $(FEATURES)

demo: build
	@"$(ANCHO)" demo $(DEMO_ARGS)

# The binaries that tests start. Upgrade tests roll to `ancho-next`.
build-tests: setup-tests
	cargo build --locked --workspace --bin ancho --example ancho-next --profile $(TEST_PROFILE)

test: setup-tests
	@test -d "$(CARGO_TARGET_DIR)/$(TEST_PROFILE)" || echo "The first run builds the tests: 30 to 100 minutes in all on 2 cores."
	.ci/test --cargo-profile $(TEST_PROFILE) $(TEST_ARGS)

test-crate: setup-tests
	.ci/test --cargo-profile $(TEST_PROFILE) --package $(CRATE) $(TEST_ARGS)

# The last release, from which the full run upgrades. It is built once, and before today's binary, whose path it shares.
RELEASED = 7639f35e
export ANCHO_RELEASED_BINARY ?= $(abspath $(CARGO_TARGET_DIR))/released/ancho-$(RELEASED)
.NOTPARALLEL:
$(ANCHO_RELEASED_BINARY): | setup
	.ci/build-release $(RELEASED) "$@" gate $(TEST_FEATURES)

test-full: $(ANCHO_RELEASED_BINARY) setup-tests
	ANCHO_GATE=full .ci/test --cargo-profile $(TEST_PROFILE) $(TEST_ARGS)

test-ignored: setup-tests
	NEXTEST_PROFILE=nightly .ci/test --cargo-profile $(TEST_PROFILE) --run-ignored only --success-output immediate $(TEST_ARGS)

# Each failure prints how to repeat it. Hours on 2 cores.
nightly: $(ANCHO_RELEASED_BINARY) setup-tests
	CAYENNE_MODEL_RUNS=$(RUNS) CAYENNE_COLUMNS_RUNS=$(RUNS) CAYENNE_TYPES_RUNS=$(RUNS) ANCHO_SIM_RUNS=$(RUNS) \
	  ANCHO_FAULT_ROUNDS=5 ANCHO_GATE=full NEXTEST_PROFILE=nightly \
	  .ci/test --cargo-profile $(TEST_PROFILE) --run-ignored all $(TEST_ARGS)

# See "Histories under faults" in integration/README.md.
MINUTES ?= 30
.PHONY: test-history
test-history: setup-tests
	ANCHO_HISTORY_SECONDS=$$(($(MINUTES) * 60)) ANCHO_HISTORY_SEED=$(SEED) NEXTEST_PROFILE=nightly \
	  .ci/test --cargo-profile $(TEST_PROFILE) --no-capture faults::histories::full::faults_

# Rewrites the generated parts of the manual: flags, functions, table options and errors.
docs: setup-tests
	ANCHO_UPDATE_DOCS=1 .ci/test --cargo-profile $(TEST_PROFILE) --test-threads 1 reference_pages::
	cd integration/python && $(PYTHON) -B -m manual flags --binary "$(abspath $(CARGO_TARGET_DIR)/$(TEST_PROFILE)/ancho)"
	cd integration/python && $(PYTHON) -B -m manual functions

# Needs Python and micromamba, which installs mdBook. Nothing is compiled.
MANUAL_DIR ?= $(CARGO_TARGET_DIR)/manual
MANUAL_PORT ?= 8000
.PHONY: manual serve-manual
manual: setup-python
	cd integration/python && $(PYTHON) -B -m manual site "$(abspath $(MANUAL_DIR))"
	@echo "built $(abspath $(MANUAL_DIR))/index.html"

serve-manual: manual
	$(PYTHON) -m http.server --bind 127.0.0.1 --directory "$(MANUAL_DIR)" $(MANUAL_PORT)

# Rewrites the expected rows of the SQL corpus from DuckDB and PostgreSQL; see integration/sql/README.md.
CORPUS_VENV = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/ancho/python
.PHONY: corpus
corpus: setup-python
	@$(call venv,$(CORPUS_VENV),benchmarks/python/requirements.txt)
	cd integration/python && "$(CORPUS_VENV)/bin/python" -B -m oracle regenerate $(FILES)

# Checks generated SQL on a cluster of its own (SEED=1 STATEMENTS=20000, or ONLY=17); see integration/python/generator/README.md.
SEED ?= 1
STATEMENTS ?= 20000
.PHONY: fuzz-sql
fuzz-sql: build-tests
	@$(call venv,$(CORPUS_VENV),benchmarks/python/requirements.txt)
	cd integration/python && "$(CORPUS_VENV)/bin/python" -B -m generator --binary "$(abspath $(CARGO_TARGET_DIR)/$(TEST_PROFILE)/ancho)" \
	  --seed $(SEED) --statements $(STATEMENTS) $(if $(ONLY),--only $(ONLY)) $(if $(RELAYOUTS),--relayouts) $(if $(JOINS),--joins) \
	  $(if $(OPERATORS),--operators)

release: setup
	@echo "An optimised build: 1 to 3 hours on 2 cores when nothing is built yet."
	cargo build --locked --workspace --bin ancho --release
	@echo "built $(CARGO_TARGET_DIR)/release/ancho"

bench: setup-python release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench tpch --scale $(SCALE) --executors $(EXECUTORS) $(BENCH_ARGS)

bench-tpcds: setup-python release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench tpcds --scale $(SCALE) --executors $(EXECUTORS) --verify --peers $(PEERS)

bench-events: setup-python release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench events --scale $(SCALE) --executors $(EXECUTORS) --verify --peers $(PEERS)

bench-scale-out: release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench scale-out --scale $(SCALE)

bench-clients: setup-python release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench tpch --scale $(SCALE) --executors $(EXECUTORS) --peers $(PEERS) --clients $(CLIENTS)

bench-secure: release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench tpch --scale $(SCALE) --executors $(EXECUTORS) --secure-cost --verify --repeat 5

bench-refresh: release
	@sh deploy/setup.sh postgres
	@"$(CARGO_TARGET_DIR)/release/ancho" bench refresh --scale $(SCALE) --executors $(EXECUTORS) --rate $(RATE) --duration $(DURATION)

bench-short: setup-python release
	@sh deploy/setup.sh postgres
	@"$(CARGO_TARGET_DIR)/release/ancho" bench short --scale $(SCALE) --executors $(EXECUTORS) $(SHORT_ARGS)

bench-dashboard: setup-python release
	@sh deploy/setup.sh postgres
	@"$(CARGO_TARGET_DIR)/release/ancho" bench dashboard --scale $(SCALE) --executors $(EXECUTORS) $(DASHBOARD_ARGS)

bench-aged: setup-python release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench aged --executors $(EXECUTORS) $(AGED_ARGS)

bench-store: setup-python release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench store --scale $(SCALE) $(STORE_ARGS)

bench-schema: release
	@"$(CARGO_TARGET_DIR)/release/ancho" bench schema --executors $(EXECUTORS) $(SCHEMA_ARGS)

# An optimized build of the last release. It too comes before today's binary, whose path it shares.
BASELINE ?= $(abspath $(CARGO_TARGET_DIR))/released/ancho-$(RELEASED)-release
$(BASELINE): | setup
	.ci/build-release $(RELEASED) "$@" release

bench-pipeline: setup-python $(BASELINE) release
	@sh deploy/setup.sh kafka
	@"$(CARGO_TARGET_DIR)/release/ancho" bench pipeline --executors $(EXECUTORS) --baseline "$(BASELINE)" $(PIPELINE_ARGS)

bench-storage: setup-python $(BASELINE) release
	@sh deploy/setup.sh postgres
	@"$(CARGO_TARGET_DIR)/release/ancho" bench storage --scale $(SCALE) --executors $(EXECUTORS) --baseline "$(BASELINE)" $(STORAGE_ARGS)

check: fmt-check lint

.PHONY: fmt-check
fmt-check: setup setup-python
	cargo fmt --all --check
	.ci/python fmt-check

fmt: setup setup-python
	cargo fmt --all
	.ci/python fmt

lint: lint-python lint-rust

lint-python: setup-python
	.ci/python lint

lint-rust: setup
	.ci/clippy --profile $(TEST_PROFILE)

.PHONY: deny
deny:
	@command -v cargo-deny >/dev/null || { echo "cargo-deny is missing: run  cargo install --locked cargo-deny" >&2; exit 1; }
	cargo-deny --locked check $(DENY)

include deploy/package.mk
