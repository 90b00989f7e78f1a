PYTHON = python3
VENV = .venv
BIN = $(VENV)/bin
PIP = $(BIN)/pip3.15

.PHONY: help install dev up test test-all test-changed bugs check docs deb rpm lock lock-python bench figures race sim chaos soak scenario
.NOTPARALLEL:

help:
	@echo "make up             run a three-node cluster on this machine (Ctrl-C stops it)"
	@echo "make test           run the quick tests, which need neither root nor installed programs"
	@echo "make test-all       run the tests that have not passed on this source, of all areas or one (AREA=operations/backups);"
	@echo "                    installs packages, as root or by sudo (LIST=1 only says what is left; AGAIN=1 runs all;"
	@echo "                    FULL=1 runs all versions, stores and wider cases; TIMES=1 updates tests/times.csv)"
	@echo "make test-changed   run the tests of the packages that have changed, the quickest first (SINCE=origin/main)"
	@echo "make bugs           plant bugs in a package, and list those that no test catches (PACKAGE=entry/gate; BUGS=--help)"
	@echo "make check          check lint, types, import rules, the workflow, and the manual's links, commands and words"
	@echo "make docs           build the manual as a site with a search; open dist/site/index.html"
	@echo "make deb            build the Debian packages into dist/"
	@echo "make rpm            build the RPM into dist/"
	@echo "make wheel          build the wheel into dist/"
	@echo "make image          build the container image, and save it in dist/ (BASE=$(BASE) VERSIONS=$(VERSIONS))"
	@echo "make chart          pack the Helm chart into dist/"
	@echo "make release        build these five and the manual's site into dist/, with their checksums"
	@echo "make lock           write the newest versions to requirements.lock (UPGRADE= keeps those that still fit)"
	@echo "make lock-python    pin the newest Python 3.15 and OpenSSL for the packages; needs micromamba"
	@echo "make bench          measure failover times beside those of a script (ROUNDS=10; BENCH=--help)"
	@echo "make figures        measure all figures of docs/benchmarks.md, as root (ONLY=race)"
	@echo "make race           compare failover times with Patroni, pg_auto_failover and repmgr, as root (ROUNDS=6),"
	@echo "                    and the harm of network faults with Patroni (HARM=--help)"
	@echo "make sim            run the failover logic in the simulator, with random faults (SEEDS=1-500)"
	@echo "make chaos          inject real faults into clusters in network namespaces, as root (ROUNDS=20)"
	@echo "make soak           look for leaks in one cluster under real faults, as root (MINUTES=120)"
	@echo "make scenario       run random operations with backups, subscribers and a standby cluster, as root"
	@echo "                    (POSTGRESQL=15,16,17,18 MODE=sync DCS=etcd SEED=1 OPERATIONS=100)"

# Prints the path of a Python 3.15 that can create an environment, and fails with any other Python.
# Under root, servers run as another user, who cannot follow a link to Python in root's home.
IF_IT_FITS = -c 'import ensurepip, os, sys; \
	print(os.path.realpath(sys.executable)) if sys.version_info[:2] == (3, 15) else sys.exit(1)'

# An environment of another Python is replaced. Without Python 3.15, we fetch that of the packages.
$(PIP):
	@command -v $(PYTHON) >/dev/null || { echo "$(PYTHON) is missing: install 3.9 or newer" >&2; exit 2; }
	@if [ -f $(VENV)/pyvenv.cfg ]; then rm -rf $(VENV); else rm -rf $(VENV)/interpreter; fi
	@python=$$($(PYTHON) $(IF_IT_FITS) 2>/dev/null || python3.15 $(IF_IT_FITS) 2>/dev/null || \
		$(PYTHON) deploy/interpreter/fetch.py $(VENV)/interpreter) && \
		echo "creating $(VENV) with $$python" && "$$python" -m venv $(VENV)

QUIET = --quiet --disable-pip-version-check
# Installs these sections of the lock file, and this checkout.
define install
$(BIN)/python deploy/lock.py install build $(QUIET)
$(BIN)/python deploy/lock.py install $(1) $(QUIET)
$(PIP) install $(QUIET) --no-deps --no-build-isolation -e .
endef

install: $(VENV)/.installed
$(VENV)/.installed: pyproject.toml requirements.lock $(PIP)
	$(call install,runtime embedded)
	touch $@

# `make test` does not wait for the tools of `make check`, which are most of the files.
$(VENV)/.installed-test: pyproject.toml requirements.lock $(PIP)
	$(call install,runtime embedded test)
	touch $(VENV)/.installed $@

$(VENV)/.installed-docs: pyproject.toml requirements.lock $(PIP)
	$(call install,runtime docs)
	touch $@

dev: $(VENV)/.installed-dev $(BIN)/pgregent-sim
$(VENV)/.installed-dev: pyproject.toml requirements.lock $(PIP)
	$(call install,runtime docs embedded test dev)
	touch $(VENV)/.installed $(VENV)/.installed-test $(VENV)/.installed-docs $@

# The simulator is of the tests, and no part of the package: its command is made for this checkout.
$(BIN)/pgregent-sim: $(VENV)/.installed-dev Makefile
	printf '#!/bin/sh\nPYTHONPATH="%s" exec "%s/python" -m tests.rigs.sim.cli "$$@"\n' \
		"$(CURDIR)" "$(CURDIR)/$(BIN)" > $@
	chmod +x $@

up: install
	@exec $(BIN)/pgregent up

docs: $(VENV)/.installed-docs
	$(BIN)/python -m deploy.site.build

deb rpm: install
	$(BIN)/python -m deploy.packages.build $@

.PHONY: wheel image chart docs-archive checksums check-version release
wheel: install
	@$(BIN)/python deploy/release.py wheel

# BASE is a postgres image, or a plain Debian whose archive has these VERSIONS of PostgreSQL.
BASE = postgres:18-trixie
VERSIONS = 18
image: $(PIP)
	@$(BIN)/python deploy/release.py image --base $(BASE) --versions $(VERSIONS)

docs-archive: docs
chart docs-archive checksums: $(PIP)
	@$(BIN)/python deploy/release.py $@

check-version: $(PIP)
	@$(BIN)/python deploy/release.py check-version $${RELEASE_TAG:+--tag "$$RELEASE_TAG"}

# The targets that need further programs come first, so that a missing one is reported at once.
release: check-version chart image rpm deb wheel docs-archive checksums

# It does not depend on `install`, which fails while the lock file is out of date.
UPGRADE = --upgrade
lock: $(PIP)
	$(PIP) install $(QUIET) --upgrade uv
	$(BIN)/python deploy/lock.py write $(UPGRADE)

lock-python: $(PIP)
	$(BIN)/python -m deploy.interpreter.pin

# The tests of one file share servers, so a file stays in one process. Each process
# collects all tests, so there are only as many as the two cores that the time limit assumes.
test: $(VENV)/.installed-test
	@$(BIN)/pytest --suite quick -n 2 --dist loadfile --no-loadscope-reorder $(PYTEST)

AREA = all
SELECTION = --suite $(AREA) $(if $(LIST),--list) $(if $(AGAIN),--again) \
	$(if $(FULL),--full) $(if $(TIMES),--save-times) $(PYTEST)
test-all: dev
	@.ci/test-all $(SELECTION)

test-changed: dev
	@.ci/test-all --changed $(if $(SINCE),--since $(SINCE)) $(SELECTION)

bugs: dev
	@$(BIN)/python -m tests.rigs.planting $(PACKAGE) $(BUGS)

check: dev
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/lint-imports
	$(BIN)/pyright
	$(BIN)/python -m tests.tools.unknown_keys
	$(BIN)/python -m tests.checks

SEEDS = 1-500
sim: dev
	$(BIN)/pgregent-sim run --seeds $(SEEDS) $(SIM)

bench: ROUNDS = 10
bench: dev
	$(BIN)/python -m bench --rounds $(ROUNDS) $(BENCH)

figures: dev
	$(BIN)/python -m bench.figures $(ONLY)

race: ROUNDS = 6
race: dev
	$(BIN)/python -m bench.race --rounds $(ROUNDS)
	$(BIN)/python -m bench.race --production --rounds $(ROUNDS)
	$(BIN)/python -m bench.harm $(HARM)

ROUNDS = 20
chaos: dev
	$(BIN)/python -m tests.rigs.chaos --rounds $(ROUNDS) $(CHAOS)
	$(if $(CHAOS),,$(BIN)/python -m tests.rigs.chaos --rounds $(ROUNDS) --sites aabbc \
		--nemesis site-lost,site-isolated,site-link-cut)

MINUTES = 120
soak: dev
	$(BIN)/python -m tests.rigs.chaos --soak $(MINUTES) $(CHAOS)

POSTGRESQL = 15,16,17,18
MODE = sync
DCS = etcd
SEED = 1
OPERATIONS = 100
scenario: dev
	$(BIN)/python -m tests.scenario --postgresql $(POSTGRESQL) --mode $(MODE) --seed $(SEED) \
		--dcs $(DCS) --operations $(OPERATIONS) $(SCENARIO)
