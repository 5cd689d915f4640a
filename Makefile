# Run `make` to list the targets. Each target installs what it needs.
# Prefer the system's Python: one that a version manager built without optimizations takes about 50% longer.
PYTHON ?= $(shell /usr/bin/python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && echo /usr/bin/)python3
VENV := .venv
BIN := $(VENV)/bin
STACK ?= lab
# The number of labs that run in parallel: one per CPU, plus three because labs spend time waiting for Raft elections.
# More would slow each other down, because engines, health checks and polling use CPU for as long as a test runs.
LABS ?= $(shell expr $$(nproc) + 3)
SUDO := $(if $(filter 0,$(shell id -u)),,sudo --preserve-env=PATH,MAKELEVEL,XDG_CACHE_HOME,PROXMOX_SWARM_LAB,PROXMOX_SWARM_DEBUG,PROXMOX_SWARM_DOCKER_CLI,PROXMOX_SWARM_LAB_ENGINE)
ifneq ($(shell uname -s),Linux)
SUDO = $(error The lab and the tests need Linux: use a Linux VM. Here, `make setup` connects to your own Proxmox VE)
endif
READY := $(VENV)/.ready
# All tests of a module run in one process, because they share fixtures and a lab.
PARALLEL := --dist loadfile --no-loadscope-reorder --numprocesses
PYTEST := $(BIN)/pytest
# A shell script starts background jobs with SIGINT ignored, and Pulumi then waits seconds for its plugins to exit.
RUN := env --default-signal=INT $(BIN)/python -m
COMMIT := HEAD
TIER = exec $(SUDO) $(BIN)/python -m tests.tiers --labs $(LABS) --only "$(ONLY)" $(if $(LIST),--list)
WITHOUT_LAB := $(PARALLEL) $$(($$(nproc) + 1)) tests/contract tests/unit

# With this variable set, every command recompiles the program, which takes a quarter of its startup time.
unexport PYTHONDONTWRITEBYTECODE
# This variable may name a real cluster, and tests and benchmarks run commands without --stack.
unexport PROXMOX_SWARM_STACK

.DEFAULT_GOAL := help
.PHONY: help setup up down preview test test-quick test-changed test-lab test-vms test-all test-python coverage golden test-long test-transitions test-compose test-upgrade lint format picture bench chaos toolchain venv lock clean

help: ## List the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /@/' | tr @ '\t' | expand -t 18

venv: $(READY)

# `pulumi install` rewrites pyvenv.cfg, and upgrades pip and setuptools.
$(READY): $(wildcard $(VENV)/pyvenv.cfg) requirements/run.in requirements/dev.txt src/proxmox_swarm/lab/pve/schema/requirements.txt pyproject.toml setup.py
	@./src/proxmox_swarm/toolchain/venv.sh $(VENV) $(PYTHON)
	@touch $@

toolchain: $(READY) ## Install Pulumi, its plugins, the Docker CLI and the Python environment
	@$(BIN)/python -m proxmox_swarm.toolchain

setup: toolchain ## Set up a Pulumi stack for your own Proxmox VE: settings, API token, credentials (STACK=prod)
	@$(BIN)/proxmox-swarm setup --stack $(if $(filter lab,$(STACK)),prod,$(STACK))

up: $(READY) ## Create or update a swarm in the lab, then show its status (EXCLUDE="node": skip that node; KERNEL=full: nodes with IPVS; MACHINES=qemu: real VMs; PVE=8.4)
	@$(SUDO) $(BIN)/proxmox-swarm up --in-lab --stack $(STACK) $(KERNEL:%=--kernel %) $(MACHINES:%=--machines %) $(PVE:%=--pve %) $(patsubst %,--exclude %,$(EXCLUDE) $(LEAVE))

preview: $(READY) ## Show what `up` would change (STACK=prod works without a lab, network or credentials)
	@$(if $(filter lab,$(STACK)),$(SUDO)) $(BIN)/proxmox-swarm preview --stack $(STACK) $(EXCLUDE:%=--exclude %)

down: $(READY) ## Destroy the lab's stack and stop the lab (never affects other stacks)
	@$(SUDO) $(BIN)/proxmox-swarm down --stack $(STACK)

ifdef WHAT
test: $(READY)
	@$(SUDO) $(BIN)/proxmox-swarm prepare
	@$(SUDO) $(PYTEST) $(PARALLEL) $(LABS) --about "$(WHAT)" $(if $(findstring vms,$(WHAT)),,-m "not vms") tests/unit tests/contract tests/lab || \
	  { status=$$?; [ $$status != 5 ] || echo "make test: no test has '$(WHAT)' in its path or name" >&2; exit $$status; }
else
test: lint ## Run lint, unit and contract tests, and two end-to-end tests in the lab (needs root; WHAT="rolling update": only the tests on that topic)
	@$(SUDO) $(BIN)/proxmox-swarm prepare
# The two labs start first, and the other tests run while the labs wait.
	@$(SUDO) $(PYTEST) $(PARALLEL) $$(($$(nproc) + 2)) --fail-on-skip -m "not slow" tests/lab/journeys tests/contract tests/unit
endif

test-quick: lint ## Run lint, unit tests and the quick contract tests, without a lab
	@$(SUDO) $(BIN)/proxmox-swarm prepare
	@$(SUDO) $(PYTEST) $(WITHOUT_LAB) --fail-on-skip -m "not slow and not end_to_end"

test-changed: $(READY) ## Run the slow tests for the files changed since BASE (default: upstream, otherwise HEAD; LIST=1: only list them)
	@$(TIER) changed --base "$(BASE)"

test-lab: $(READY) ## Run every test that needs no emulated CPU, in a copy of COMMIT (default: HEAD; run it again to resume; ONLY="upgrade chaos": only these parts)
	@$(TIER) lab --commit "$(COMMIT)"

test-vms: $(READY) ## Run the tests with emulated nodes and real VMs, in the same way (takes hours without KVM)
	@$(TIER) vms --commit "$(COMMIT)"

test-all: $(READY) ## Run test-lab and test-vms
	@$(TIER) all --commit "$(COMMIT)"

test-long: $(READY) ## Run the lab tests that take many minutes: recovery, rebuilds, previews, routing mesh
	@$(SUDO) $(BIN)/proxmox-swarm prepare --build-engine
	@$(SUDO) $(PYTEST) $(PARALLEL) $(LABS) -m "long and not vms" tests/lab

test-transitions: $(READY) ## Apply generated changes to Docker stacks and nodes, and check them against a model (SEED=1 STEPS=3 FIRST=1 EDITS=4 ONLY=node_events)
	@$(SUDO) $(BIN)/proxmox-swarm prepare
	@$(SUDO) env SEED="$(SEED)" STEPS="$(STEPS)" FIRST="$(FIRST)" EDITS="$(EDITS)" $(PYTEST) -s --about "$(ONLY)" tests/lab/stacks/transitions

test-compose: toolchain ## Compare generated Compose projects with Docker Compose (SEED=1 CASES=2000; FOLDER=path: the projects below it instead)
	@$(RUN) tests.oracle $(SEED:%=--seed %) $(CASES:%=--cases %) --folder "$(FOLDER)"

test-python: $(READY) ## Run the unit and contract tests on Python 3.15, from PATH or from conda-forge
	@$(SUDO) $(BIN)/proxmox-swarm prepare
	@python=$$(./tests/tiers/python.sh 3.15) && $(MAKE) --no-print-directory venv VENV=.venv-3.15 PYTHON=$$python
	@$(SUDO) .venv-3.15/bin/pytest $(WITHOUT_LAB) -m "not slow"

coverage: $(READY) ## Report line and branch coverage of `make test`, including the provider process (no minimum is enforced)
	@$(SUDO) rm -rf .test-results/coverage
	-@$(MAKE) --no-print-directory test PYTEST="$(BIN)/coverage run -m pytest"
	@$(SUDO) sh -c '$(BIN)/coverage combine --quiet && $(BIN)/coverage report && $(BIN)/coverage html -d .test-results/coverage/html'

golden: $(READY) ## Regenerate the golden files after a message has changed; review the diff afterwards
	@$(SUDO) env UPDATE_GOLDEN=1 $(PYTEST) $(PARALLEL) $$(($$(nproc) + 1)) tests/unit

test-upgrade: $(READY) ## Create a lab with a released version and upgrade it to this checkout (FROM=eb5a9b3: one release; PART=backups or cluster: one part; default: all)
	@$(SUDO) $(RUN) tests.upgrade $(FROM:%=--from %) $(PART:%=--part %) $(if $(KEEP),--keep)

lint: $(READY) ## Check style, types and import layers with ruff, mypy and import-linter
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .
	@$(BIN)/mypy
	@$(BIN)/mypy stacks/backup/agent
	@$(BIN)/lint-imports --no-logo

format: $(READY) ## Format the code
	@$(BIN)/ruff check --fix .
	@$(BIN)/ruff format .

picture: $(READY) ## Run `make up` in a separate lab, and save its output as the README's picture
	@$(SUDO) $(RUN) tests.picture

bench: $(READY) ## Run the benchmarks, reported as ratios within one run (WHAT=peers: only the comparison with Ansible and other tools; NODES=7 ROUNDS=3)
	@$(SUDO) $(RUN) tests.bench $(WHAT) $(NODES:%=--nodes %) $(ROUNDS:%=--rounds %)

chaos: $(READY) ## Run the chaos tests, which inject faults during changes in a separate lab (ROUNDS=30 SEED=any; ROUND=7: one round of a seed)
	@$(SUDO) $(BIN)/proxmox-swarm prepare
	@$(SUDO) $(RUN) tests.chaos --rounds $(or $(ROUNDS),30) --seed "$(SEED)" $(if $(ROUND),--only $(ROUND)) $(if $(KEEP),--keep)

lock: $(READY) ## Regenerate the pinned Python requirements, with hashes
	@cd requirements && for name in dev ansible; do ../$(BIN)/pip-compile --quiet --generate-hashes --allow-unsafe --strip-extras \
	  --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --output-file $$name.txt $$name.in || exit; done
	@{ echo '# The versions of dev.txt, from `make lock`. pip accepts no hashes beside an editable package.'; \
	  grep -oE '^[a-z0-9._-]+==[^ ]+' requirements/dev.txt; } > requirements/constraints.txt
