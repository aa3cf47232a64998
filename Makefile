# The project's tasks. Needs a Rust toolchain, a C compiler and make.
# CARGO_TARGET_DIR, CARGO and cargo's other variables apply. `make help` lists the targets, in the
# groups that `##@` begins.

CARGO ?= cargo
.DEFAULT_GOAL := help
.NOTPARALLEL:

# The last released commit. Its data and clients must keep working.
RELEASED = 6ad04b15

# Ends and names a test that hangs.
LIMITED_TEST = $(CARGO) test --config tests/watchdog.toml

# A separate, optimised build: the feature puts every node on the simulator's runtime.
SIM_TEST = $(LIMITED_TEST) --workspace --features holdfast/sim --config tests/simulation/profile.toml

# These need Python 3 with venv, Node.js 26, and their package indexes for the first run.
PYTHON_BIN = target/python/bin
NODE_TOOLS = .ci/node_modules/.package-lock.json
TSC = .ci/node_modules/.bin/tsc --typeRoots .ci/node_modules/@types

PACKED = $(or $(BINARY),$(or $(CARGO_TARGET_DIR),target)/$(if $(filter deb release,$@),dist,release)/holdfast)
EXAMPLE_ENV = PYTHONPATH=clients/python:examples/strategies
DEBUG_BINARY = $(or $(BINARY),$(or $(CARGO_TARGET_DIR),target)/debug/holdfast)

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / { print (shown++ ? "\n" : "") substr($$0, 5) } \
		/^[a-z-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

##@ Build and run
.PHONY: build demo bench figures dist deb

build: ## build the release binary
	$(CARGO) build --release --workspace

demo: ## start three nodes on this machine and run a small sale; ARGS="…" is passed on
	$(CARGO) run -- demo $(ARGS)

bench: ## measure this machine with the load generator; ARGS="…" is passed on
	$(CARGO) run --release -- bench $(ARGS)

figures: $(if $(BINARY),,build) ## measure the manual's tables of performance; needs PostgreSQL and libfaketime; ARGS="rush buckets" chooses groups
	@tests/unprivileged examples/strategies/figures.py --holdfast "$(PACKED)" $(ARGS)

dist: ## build the fastest binary, target/dist/holdfast; compiles twice, with LTO
	CARGO="$(CARGO)" packaging/optimize

deb: $(if $(BINARY),,dist) ## build a Debian package in target/deb; BINARY=FILE packs that binary
	rm -f target/deb/holdfast_*.deb
	packaging/deb/build "$(PACKED)" target/deb

##@ Check a change
.PHONY: verify test fmt lint fix tidy docs

verify: fmt lint test-all docs ## every check that a commit must pass

test: ## test the README's promises, also on real clusters whose leader is killed; FULL=1 adds further cases
	CARGO="$(CARGO)" FULL=$(FULL) tests/run

fmt: ## check the formatting
	$(CARGO) fmt --all --check

lint: ## clippy, for the real and for the simulated build
	$(CARGO) clippy --workspace --features holdfast/drills --all-targets -- -D warnings
	$(CARGO) clippy --workspace --features holdfast/sim --lib --examples --test simulation -- -D warnings

fix: ## format, and repair what clippy can
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --features holdfast/drills --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

tidy: ## check the house rules only: imports, names, sizes, banned calls
	$(CARGO) test --package holdfast-tidy

docs: ## build the API documentation; warnings are errors
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --document-private-items

##@ Test the engine further
.PHONY: test-all test-more test-long jepsen-selftest sim escrow jepsen-fast gaps porcupine ladder fuzz fuzz-bytes

test-all: FULL = 1
test-all: test test-more test-long jepsen-selftest sim escrow ## every test

test-more: ## the other features on real clusters, the command line, the client, long searches and the house rules; FULL=1 adds further cases
	CARGO="$(CARGO)" FULL=$(FULL) tests/run --more

test-long: ## byte fuzzers, power cuts and long drills; BINARY=FILE runs the drills on that binary
	CARGO="$(CARGO)" $(if $(BINARY),HOLDFAST_CLUSTER_BINARY="$(abspath $(BINARY))") tests/run --long

jepsen-selftest: ## check that the partition suite accepts true histories and rejects false ones
	$(LIMITED_TEST) --workspace --bin holdfast-jepsen

# More seeds: tests/tools/simulate.
sim: ## the simulator's tests; ARGS="…" is passed on
	$(SIM_TEST) --test simulation $(ARGS)

escrow: ## the exhaustive model check of transfers, in the simulator's build; ARGS="…" is passed on
	$(SIM_TEST) --test escrow $(ARGS)

# Real processes, partitions, power cuts: see jepsen/README.md for the requirements.
jepsen-fast: build ## inject faults into a cluster for four minutes and check its history; ARGS="…" is passed on
	$(or $(CARGO_TARGET_DIR),target)/release/holdfast-jepsen run --profile fast $(ARGS)

GAP_FAULTS = transfer drain kill-leader pause-leader part-follower part-leader bridge firewall \
	large-packets round-trip-200 round-trip-600 standstill slow-disks disk-hung-long sync-error \
	disk-full clock-jump-leader wipe new-address kill-all

gaps: $(if $(BINARY),,build) ## measure the gaps in sales of docs/operating/failures.md, in seven minutes
	"$(PACKED)-jepsen" run --profile thin --seed 1 --seconds 360 --no-skips --no-overlap \
		$(addprefix --faults=,$(GAP_FAULTS)) $(ARGS)

porcupine: ## build the Porcupine model and try it on two histories; needs Go 1.26 and its module proxy
	$(CARGO) build --package holdfast-jepsen
	jepsen/porcupine/check "$(or $(CARGO_TARGET_DIR),target)/debug/holdfast-jepsen"

# Tries the known tests: see tests/tools/ladder. ARGS=--climb runs whole suites, for hours.
ladder: ## enable each planted bug and report the test that catches it; ARGS="…" is passed on
	$(CARGO) run --package holdfast --example ladder -- $(ARGS)

# Needs Python 3 with venv, and a package index for its first run; reports if either is missing.
fuzz: ## fuzz a cluster's HTTP interface for five minutes; ARGS="--seconds 3600 --seed 7"
	$(CARGO) build --package holdfast
	python3 tests/http_fuzz/run.py $(ARGS)

fuzz-bytes: ## fuzz every byte format for FUZZ_SECONDS each (default 300)
	FUZZ_SECONDS=$${FUZZ_SECONDS:-300} $(CARGO) test --package holdfast --test fuzz -- --nocapture

##@ Clients and scripts
.PHONY: typescript scripts client-driver clients test-consumers test-languages

$(PYTHON_BIN)/pytest: .ci/requirements.txt
	python3 -m venv target/python
	$(PYTHON_BIN)/pip install --quiet --disable-pip-version-check -r $<
	touch $@

$(NODE_TOOLS): .ci/package-lock.json
	npm ci --prefix .ci --no-audit --no-fund

typescript: $(NODE_TOOLS) ## build the TypeScript client and its checkout
	$(TSC) --project clients/typescript
	$(TSC) --project .ci/tsconfig.json

scripts: $(PYTHON_BIN)/pytest typescript ## lint and type-check Python, TypeScript and JavaScript, and check the copies of the version
	packaging/versions.py --check
	$(PYTHON_BIN)/ruff format --config .ci/ruff.toml --check
	$(PYTHON_BIN)/ruff check --config .ci/ruff.toml
	$(PYTHON_BIN)/mypy --config-file .ci/mypy.ini
	.ci/node_modules/.bin/eslint --config .ci/eslint.config.js .
	$(TSC) --project clients/tests
	$(TSC) --project examples/draw
	$(TSC) --project examples/load
	$(TSC) --project src/server/http/dashboard

client-driver:
	$(CARGO) build --workspace --bins --example client_driver

clients: $(PYTHON_BIN)/pytest typescript client-driver ## run the clients' shared cases and examples/draw on a real cluster, certificates by openssl, and the manual's nginx; needs nginx
	$(PYTHON_BIN)/pytest --quiet clients/tests
	$(PYTHON_BIN)/pytest --quiet tests/operations/test_draw.py tests/operations/test_certificates.py \
		tests/operations/test_nginx.py

test-consumers: $(PYTHON_BIN)/pytest $(NODE_TOOLS) ## run the examples webshop, basket and orders, the selling pages, webhook receivers and stream readers; needs PostgreSQL and jq
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	$(PYTHON_BIN)/pytest --quiet tests/consumers

test-languages: $(PYTHON_BIN)/pytest ## generate Go, Java and Kotlin clients, and run them and the checkouts without a client; needs Go, a JDK, Kotlin and the libraries that .ci/run names
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	$(PYTHON_BIN)/pytest --quiet tests/plain_http

##@ Operations
.PHONY: monitoring test-offsite test-packages

monitoring: $(PYTHON_BIN)/pytest client-driver ## check the alert rules and the Grafana dashboard; needs promtool
	$(PYTHON_BIN)/pytest --quiet tests/operations/test_monitoring.py

# The drill mostly waits, so the other tests run beside it.
test-offsite: $(PYTHON_BIN)/pytest ## back up into a real S3 server through faults, and sell again after a fire; needs weed, age, curl and jq
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	$(PYTHON_BIN)/pytest --quiet tests/offsite/test_fire.py & drill=$$!; \
		$(PYTHON_BIN)/pytest --quiet --ignore tests/offsite/test_fire.py tests/offsite; code=$$?; \
		wait $$drill && exit $$code

test-packages: $(if $(BINARY),,build) $(PYTHON_BIN)/pytest ## try the package and the Kubernetes example; needs root, bubblewrap, systemd-analyze, weed and age
	packaging/tests/deb "$(PACKED)"
	BINARY="$(PACKED)" $(PYTHON_BIN)/pytest --quiet packaging/tests

##@ Examples
.PHONY: examples example-webshop example-orders

examples: $(PYTHON_BIN)/pytest client-driver ## run the load and strategy examples; needs wrk, k6 and PostgreSQL
	$(PYTHON_BIN)/pytest --quiet -rs tests/operations/test_examples.py

example-webshop: ## run one day of the checkout guide's shop on a temporary node
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	PYTHONPATH=clients/python:examples python3 -m webshop --holdfast "$(DEBUG_BINARY)"

example-orders: $(PYTHON_BIN)/pytest ## keep a table in step through 100 kills; needs PostgreSQL; ARGS="…" is passed on
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	$(EXAMPLE_ENV) $(PYTHON_BIN)/python examples/orders/run_orders.py --holdfast "$(DEBUG_BINARY)" $(ARGS)

##@ The Vendure plugin
.PHONY: vendure lint-vendure package-vendure example-vendure test-vendure test-vendure-oldest \
	test-vendure-install

VENDURE = clients/vendure
VENDURE_NODE = BINARY="$(abspath $(DEBUG_BINARY))" VENDURE_DISABLE_TELEMETRY=true node
VENDURE_TEST = $(VENDURE_NODE) --import "$(CURDIR)/.ci/watchdog.mjs" --test-reporter=spec \
	$(if $(ONLY),--test-name-pattern='$(ONLY)')
# The lock file has the latest versions. These are the oldest that the plugin supports, and that
# payments plugin requires stripe 13.
VENDURE_OLDEST = @vendure/core@3.7.3 @vendure/payments-plugin@3.5.6 stripe@13
# The last release whose plugin has other tables or rows than today's.
VENDURE_RELEASED = 437d39d
# The last release's plugin and client, whose installation the tests upgrade.
RELEASED_PACKAGES = target/vendure-$(RELEASED)
ACCEPT_ANY_VENDURE = s/compatibility: "[^"]*"/compatibility: "*"/

$(VENDURE)/node_modules/.package-lock.json: $(VENDURE)/package-lock.json
	cd $(VENDURE) && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error

vendure: $(VENDURE)/node_modules/.package-lock.json
	cd $(VENDURE) && npm run --silent build

lint-vendure: vendure ## lint and type-check the Vendure plugin
	cd $(VENDURE) && npm run --silent lint

package-vendure: vendure ## pack the Vendure plugin and its client into target/vendure
	rm -rf target/vendure && mkdir -p target/vendure
	cd $(VENDURE) && npm run --silent tarballs

example-vendure: vendure ## race 20 buyers for 3 units in Vendure, without and with the plugin; needs PostgreSQL
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	$(VENDURE_NODE) $(VENDURE)/dist/example/race.js

# The released plugin, whose rows the tests upgrade. It may start on any version of Vendure.
$(VENDURE)/dist/released/index.js: | vendure
	rm -rf target/released-plugin && mkdir -p target/released-plugin
	git archive $(VENDURE_RELEASED) $(VENDURE) | tar -x -C target/released-plugin
	$(VENDURE)/node_modules/.bin/tsc --noCheck --target es2025 --module nodenext --strict \
		--experimentalDecorators --emitDecoratorMetadata --useDefineForClassFields false \
		--outDir $(@D) target/released-plugin/$(VENDURE)/src/index.ts
	sed -i '$(ACCEPT_ANY_VENDURE)' $(@D)/plugin.js

test-vendure: lint-vendure $(VENDURE)/dist/released/index.js ## test the plugin in two Vendure servers, with kills; needs PostgreSQL
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	$(VENDURE_TEST) $(VENDURE)/dist/tests/all.js

test-vendure-oldest: package-vendure $(VENDURE)/dist/released/index.js ## install the packed plugin beside the oldest supported Vendure, and test it
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	shop=$$(mktemp -d) && trap 'rm -rf "$$shop"' EXIT && cd "$$shop" && echo '{}' > package.json && \
	npm install --ignore-scripts --no-audit --no-fund --loglevel=error "$(CURDIR)"/target/vendure/*.tgz \
		$(VENDURE_OLDEST) pg@8 && \
	for part in example released tests; do cp -r "$(CURDIR)/$(VENDURE)/dist/$$part" .; done && \
	ln -s node_modules/holdfast-vendure/dist/src src && \
	$(VENDURE_TEST) tests/all.js

# This copy of the release accepts any version of Vendure, so it runs on that of the lock file.
$(RELEASED_PACKAGES)/packed: | vendure
	rm -rf $(@D) && mkdir -p $(@D)/target/vendure
	git archive $(RELEASED) package.json clients/typescript \
		$(addprefix $(VENDURE)/,package.json tsconfig.json src) | tar -x -C $(@D)
	ln -s "$(CURDIR)/$(VENDURE)/node_modules" $(@D)/$(VENDURE)
	sed -i '$(ACCEPT_ANY_VENDURE)' $(@D)/$(VENDURE)/src/plugin.ts
	cd $(@D)/$(VENDURE) && npm pkg set 'peerDependencies.@vendure/core=*' && npm run --silent tarballs
	touch $@

test-vendure-install: package-vendure $(RELEASED_PACKAGES)/packed ## install the packed plugin and client, also over the last release, and sell; needs PostgreSQL
	$(if $(BINARY),,$(CARGO) build --bin holdfast)
	TARBALLS=target/vendure RELEASED_TARBALLS=$(RELEASED_PACKAGES)/target/vendure \
		$(VENDURE_TEST) $(VENDURE)/dist/tests/install.js

##@ Generated files
.PHONY: generated versions api-examples

generated: versions ## regenerate: config, docs/openapi.json, the copies of the version
	REGENERATE=1 $(CARGO) test --workspace --test node shipped_file
	REGENERATE=1 $(CARGO) test --workspace --test http checked_in

versions: ## copy the version of Cargo.toml into the clients' packages and the Kubernetes examples
	packaging/versions.py --write

api-examples: ## record the examples of the API reference from temporary nodes
	$(CARGO) build --bin holdfast
	PYTHONPATH=examples/strategies tests/tools/record_examples.py "$(DEBUG_BINARY)"

##@ Releases
.PHONY: release may-release released-source released-build test-released released-nodes \
	released-clients audit

# Refuses before the long build.
may-release:
	@packaging/release --check $(if $(BINARY),"$(BINARY)")

release: may-release $(if $(BINARY),,dist) $(PYTHON_BIN)/pytest $(NODE_TOOLS) package-vendure ## build and try all files of a release, in target/packages; needs dpkg-dev and PostgreSQL; BINARY=FILE packs that binary
	CARGO="$(CARGO)" packaging/release "$(PACKED)"

released-source:
	@git cat-file -e '$(RELEASED)^{commit}' || \
		{ echo "this clone lacks the release $(RELEASED): run git fetch --unshallow" >&2; exit 2; }
	@[ "$$(cat target/released/commit 2>/dev/null)" = $(RELEASED) ] || { \
		rm -rf target/released && mkdir -p target/released/source && \
		git archive $(RELEASED) | tar -x -C target/released/source && \
		echo $(RELEASED) >target/released/commit; }

RELEASED_TEST = $(LIMITED_TEST) --workspace --features holdfast/drills --test cluster -- --ignored

# The release shares the compiled dependencies. Its own packages have today's names, and today's
# version until that is raised, so another profile keeps their files apart. Its programs go to a
# directory of their own.
target/released/holdfast: | released-source
	SOURCE_COMMIT=$(RELEASED) $(CARGO) build --locked --manifest-path target/released/source/Cargo.toml \
		--workspace --bin holdfast --example client_driver --target-dir target/released \
		--config 'build.build-dir="$(abspath $(or $(CARGO_TARGET_DIR),target))"' \
		--config profile.dev.build-override.overflow-checks=false \
		$(foreach package,$(shell sed -n 's/^name = "\(holdfast.*\)"/\1/p' target/released/source/Cargo.lock), \
			--config profile.dev.package.$(package).codegen-units=17 \
			--config profile.dev.package.$(package).incremental=false)
	cp target/released/debug/holdfast $@

released-build: released-source $(PYTHON_BIN)/pytest typescript client-driver
	@[ -x target/released/holdfast ] || $(MAKE) target/released/holdfast

test-released: released-nodes released-clients ## run the last release's nodes and clients with today's nodes; BINARY=FILE is today's binary

released-nodes: released-build
	$(RELEASED_TEST) --list | grep ': test$$'
	$(if $(BINARY),HOLDFAST_CLUSTER_BINARY="$(abspath $(BINARY))") \
		HOLDFAST_RELEASED_BINARY="$(abspath target/released/holdfast)" $(RELEASED_TEST)
	BINARY="$(abspath target/released/holdfast)" $(PYTHON_BIN)/pytest --quiet clients/tests/released_node.py

# With CI=true the released cases fail a skip. Those of installation need a git repository, and test
# the release's packages instead of today's nodes.
# The release's tests take the changelog's step for a founding without --shop.
FOUND_BY_ITEM = s/\[f"--shards={shards}" if shards else "--shop",/[f"--shards={shards or 4}", "--homes=" + ("item" if shards else "tenant"),/
# The changelog has the steps for an exchange without `confirm` and for an item named `..`, and refusals
# no longer fill an order.
RELEASED_CASES = not before_the_schema_is_raised and not full_of_refusals and not units_are_passed_on \
	and not ((test_case or shared_case) and exchange and not confirms) and not look_like_directories
# They take its step for the shipment of a changed order too.
SHIP_WITH_COUNTS = s/through_a_kill(lambda it: it.ship(order))/through_a_kill(lambda it: it.ship(changed))/

released-clients: released-build
	ln -sfn "$(CURDIR)/.ci/node_modules" target/released/source/.ci/node_modules
	$(MAKE) --directory target/released/source --assume-old=$(NODE_TOOLS) typescript
	sed -i '$(FOUND_BY_ITEM)' target/released/source/examples/strategies/servers.py
	sed -i 's/dev_node(binary, f/dev_node(binary, "--set=cluster.homes=item", f/' \
		target/released/source/clients/tests/test_checkout.py
	sed -i '$(SHIP_WITH_COUNTS)' target/released/source/clients/tests/test_changes.py
	sed -i 's/"--shards=4"/"--homes=item"/' target/released/source/clients/tests/test_verdicts.py
	CI=true BINARY="$(abspath $(DEBUG_BINARY))" CARGO_TARGET_DIR="$(abspath target/released)" \
		$(PYTHON_BIN)/pytest --quiet --ignore-glob='*/test_install_*' \
		-k '$(RELEASED_CASES)' \
		target/released/source/clients/tests
	BINARY="$(abspath $(DEBUG_BINARY))" CARGO_TARGET_DIR="$(abspath target/released)" \
		CLIENTS_SOURCE="$(abspath target/released/source)" \
		$(PYTHON_BIN)/pytest --quiet clients/tests/released_clients.py

audit: ## check the dependencies for advisories; needs cargo-audit and GitHub, or ARGS="--db DIR --no-fetch"
	@$(CARGO) audit --version >/dev/null 2>&1 || \
		{ echo "cargo-audit is missing: run cargo install --locked cargo-audit" >&2; exit 2; }
	$(CARGO) audit $(ARGS)
