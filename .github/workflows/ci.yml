name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  areas:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - id: list
        run: echo "names=$(python3 -m tests.rigs.suites.areas)" >>"$GITHUB_OUTPUT"

  # One job runs .ci/run, and each of the others runs one area of `make test-all`.
  test:
    needs: areas
    name: ${{ matrix.area || '.ci/run' }}
    strategy:
      fail-fast: false
      matrix:
        area: ${{ fromJSON(needs.areas.outputs.names) }}
        include:
          - area: ""
    # It has only cgroup v2, so the tests that need kubernetes-node are left out, and pytest says so.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # Tests run members of earlier releases, which they take from the history.
          fetch-depth: 0
          persist-credentials: false

      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
          generate-run-shell: false

      # The tests need Debian 12's packages, such as PostgreSQL 15, which Ubuntu 24.04 lacks. A job's
      # `container` would get the runner's Docker socket, and the tests need an engine of their own.
      #   --privileged     for namespaces and mounts
      #   --cgroupns host  under cgroup v2, the inner engine cannot use a cgroup that has processes
      #   --init           reaps the processes that tests kill
      #   /dev             new loop devices appear only there; it also has a large /dev/shm
      #   other volumes    an overlay file system cannot store its changes on another one
      #   cp               git refuses a checkout of another user
      - name: Run the tests on Debian 12, with Python 3.15
        env:
          COMMAND: ${{ matrix.area && format('make test-all AREA={0} FULL=1', matrix.area) || '.ci/run' }}
        run: |
          docker run --rm --privileged --cgroupns host --init --env CI --env LANG=C.UTF-8 \
            --volume /dev:/dev --volume /tmp --volume /var/tmp --volume /var/lib/docker \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/bin/micromamba:ro" \
            --volume "$GITHUB_WORKSPACE:/checkout:ro" \
            python:3.15-bookworm \
            sh -c "cp -r /checkout /srv/pgregent && cd /srv/pgregent && $COMMAND"

  # The system has no Python 3.15, so make fetches the one that the packages and the image carry.
  packaged-python:
    name: make test with the packages' Python
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      # --init reaps the processes that tests kill.
      options: --init --shm-size 1g
      env:
        LANG: C.UTF-8
    timeout-minutes: 20
    steps:
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates git make python3
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: |
          useradd --create-home tester
          cp -r . /home/tester/pgregent
          chown -R tester: /home/tester
          runuser -u tester -- make -C /home/tester/pgregent test

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq rpm
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: make deb rpm
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: dist/pgregent*
          if-no-files-found: error
          compression-level: 0
          retention-days: 1

  # The areas `hosts` and `debian-13` test the packages on Debian.
  distributions:
    needs: packages
    name: the package on ${{ matrix.image }}
    strategy:
      fail-fast: false
      matrix:
        image: ["ubuntu:22.04", "ubuntu:26.04", "rockylinux/rockylinux:9", "rockylinux/rockylinux:10"]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: dist
      - env:
          IMAGE: ${{ matrix.image }}
        run: |
          docker run --rm --init --shm-size 1g --env LANG=C.UTF-8 \
            --volume "$GITHUB_WORKSPACE:/checkout:ro" --workdir /checkout "$IMAGE" .ci/try-package
