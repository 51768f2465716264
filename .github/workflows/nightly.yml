# Finds what no single change should be blamed for: rare failures of tests, new finds of the fuzzers, and vulnerabilities that were
# published since. It also does what .ci/run leaves out: the simulation's whole sweeps, the other platforms, the clients of all releases,
# and the race detector on everything. It must be green for a release, so the search with new seeds is in search.yml.
name: nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  simulation:
    strategy:
      fail-fast: false
      matrix: {target: [sim-sweeps, sim-errors, workloads]} # a crash or error at every moment, and plain NSQ
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true}
      - name: Simulate
        run: mkdir -p "$TMPDIR" && make ${{ matrix.target }}
        env:
          TMPDIR: ${{ runner.temp }}/sim
      - name: Keep the traces of failures
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: traces-${{ matrix.target }}
          path: ${{ runner.temp }}/sim
  torture:
    strategy:
      fail-fast: false
      matrix: {setting: [mixed, raft, keys]} # memory and disk queues, the catalog group, and replicated topics with homes
    runs-on: ubuntu-latest
    timeout-minutes: 30
    # The faults make network namespaces and mount file systems.
    container: {image: "golang:1.27", options: --privileged}
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q && apt-get install -qy --no-install-recommends iproute2
      - run: make torture-race SETTING=${{ matrix.setting }} FLAGS=-dir=/tmp/torture
      - name: Keep the logs of the nodes
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: torture-${{ matrix.setting }}
          path: /tmp/torture/*.log
  smoke:
    strategy:
      fail-fast: false
      matrix: {os: [windows-latest, macos-latest, ubuntu-24.04-arm]}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true}
      - run: go test -count=1 -run TestSmoke ./cmd/nsqmesh
      - run: go test -count=1 ./internal/syserr ./cmd/internal/service
  macos:
    runs-on: macos-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true}
      - run: make test PKG=./... # also the quick tests that otherwise wait for make check, which needs Linux
  others:
    strategy:
      fail-fast: false
      matrix: {target: [repeat, race, fuzz, platforms, upgrade, govulncheck]}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false, fetch-depth: 0} # make upgrade builds earlier releases
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true}
      - run: make ${{ matrix.target }} FUZZTIME=1m RUNS=10
      - name: Keep the inputs that failed a fuzzer
        if: failure() && matrix.target == 'fuzz'
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
