# Finds what no single change should be blamed for: rare failures of the simulation, new finds of the fuzzers, and vulnerabilities
# that were published since. It also builds the platforms that .ci/run leaves out.
name: nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  simulation:
    strategy:
      fail-fast: false
      matrix: {target: [sim, sim-sweeps, workloads]} # new seeds, a crash at every moment, and plain NSQ
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.26", check-latest: true}
      - name: Simulate
        run: mkdir -p "$TMPDIR" && make ${{ matrix.target }} SEARCH=45m
        env:
          TMPDIR: ${{ runner.temp }}/sim
      - name: Keep the traces of failures
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: traces-${{ matrix.target }}
          path: ${{ runner.temp }}/sim
  others:
    strategy:
      fail-fast: false
      matrix: {target: [fuzz, platforms, govulncheck]}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.26", check-latest: true}
      - run: make ${{ matrix.target }} FUZZTIME=1m
      - name: Keep the inputs that failed a fuzzer
        if: failure() && matrix.target == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
