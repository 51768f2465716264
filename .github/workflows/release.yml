# A tag vX.Y.Z publishes a release, and vX.Y.Z-rc.N a candidate. CONTRIBUTING.md has the steps, and what the repository needs once.
name: release
on:
  push: {tags: ["v[0-9]*"]}
permissions: {contents: read}
jobs:
  check:
    uses: ./.github/workflows/ci.yml
  publish:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions: {contents: write, packages: write}
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true, cache: false}
      - uses: azure/setup-helm@v5
      - uses: docker/setup-buildx-action@v4
      - name: Log in to the registry
        env:
          LOGIN: ${{ vars.REGISTRY_USER || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          : "${REGISTRY:?set this variable of the repository to HOST/OWNER}"
          docker login "${REGISTRY%%/*}" --username "$LOGIN" --password-stdin <<<"$PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$LOGIN" --password-stdin <<<"$PASSWORD"
      - name: Build
        run: make dist VERSION="$GITHUB_REF_NAME"
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: deploy/publish "$GITHUB_REF_NAME"
