# Searches the simulation with new seeds. It finds a rare fault on most nights, usually an old one, so a red run is a finding
# and no regression: see "Handle a finding" in docs/contributors/testing.md.
name: search
on:
  schedule: [{cron: "47 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  simulation:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true}
      - name: Search
        run: mkdir -p "$TMPDIR" && make sim SEARCH=45m
        env:
          TMPDIR: ${{ runner.temp }}/sim
      - name: Keep the traces and scripts of findings
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: findings
          path: ${{ runner.temp }}/sim
