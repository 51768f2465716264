name: ci
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
concurrency: {group: "ci-${{ github.ref }}", cancel-in-progress: true}
jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # Debian has the programs that .ci/needs installs. The tests make network namespaces and mount file systems.
    container: {image: "golang:1.27", options: --privileged}
    steps:
      - uses: actions/checkout@v7
        with: {fetch-depth: 0}
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q && apt-get install -qy --no-install-recommends bzip2 nodejs npm
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - run: .ci/run
