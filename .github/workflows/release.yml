name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # A variable of the environment, so that neither the shell nor make expands the tag's name.
      - run: make check-version
        env:
          RELEASE_TAG: ${{ github.ref_name }}

  # A package is for the architecture that has built it, and for any distribution.
  packages:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq rpm
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: make deb rpm
      - name: Keep only one copy of the package for all architectures
        if: runner.arch != 'X64'
        run: rm dist/*_all.deb
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ runner.arch }}
          path: dist/pgregent*
          if-no-files-found: error

  # The rest of `make release`. The runner has Docker and Helm.
  files:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
          path: dist
      - run: make chart image wheel docs-archive checksums
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            dist/pgregent*
            dist/SHA256SUMS
          if-no-files-found: error
          compression-level: 0

  # Only this job may write, and it runs nothing of the repository or its dependencies.
  publish:
    needs: files
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.ref_name }}
          SOURCE: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
        run: |
          gh release create "$TAG" --verify-tag --title "pgregent ${TAG#v}" \
            --notes "Read the [changelog]($SOURCE/CHANGELOG.md) before you upgrade. For a new cluster, see [Install]($SOURCE/docs/install.md)." \
            pgregent* SHA256SUMS
