# Finds what no change sets off: rare failures of the simulation, and vulnerabilities that were published since.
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
  govulncheck:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.26", check-latest: true}
      - run: make govulncheck
