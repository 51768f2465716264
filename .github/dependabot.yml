version: 2
updates:
  # The other modules build on the first, so one pull request updates them all.
  - package-ecosystem: gomod
    directories: [/, /internal/testing/browser, /internal/testing/peers, /internal/testing/conformance, /internal/testing/torture]
    schedule: {interval: weekly}
    commit-message: {prefix: deps}
    groups:
      # We rely on the insides of these, so their changes have to be read.
      storage-and-gossip:
        patterns: ["github.com/hashicorp/raft*", github.com/hashicorp/memberlist, go.etcd.io/bbolt, github.com/nsqio/go-diskqueue]
      others:
        patterns: ["*"]
        exclude-patterns: ["github.com/hashicorp/raft*", github.com/hashicorp/memberlist, go.etcd.io/bbolt, github.com/nsqio/go-diskqueue]
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: weekly}
    commit-message: {prefix: ci}
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: docker
    directory: /deploy
    schedule: {interval: monthly}
    commit-message: {prefix: deploy}
