# The linter's rules. Each library has one package that may import it, which TestArchitecture also checks.
version: "2"
run:
  timeout: 40m
  allow-parallel-runners: true # its lock is one for the whole machine
linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - staticcheck
    - unconvert
    - unused
  settings:
    staticcheck:
      # Bugs only: quick fixes and style are matters of taste; a bubble of virtual time may sleep a nanosecond.
      checks: ["SA*", "S1*", "-SA1004"]
    errcheck:
      # Closing and deadlines on the way out have no better answer than what is done anyway.
      exclude-functions:
        - (net.Conn).Close
        - (net.Listener).Close
        - (net.PacketConn).Close
        - (io.Closer).Close
        - (io.ReadCloser).Close
        - (*os.File).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (net/http.ResponseWriter).Write
    depguard:
      rules:
        memberlist:
          files: ["!**/gossip/*.go", "!**/gossip/**/*.go"]
          deny: [{pkg: github.com/hashicorp/memberlist, desc: only gossip knows memberlist}]
        raft:
          files: ["!**/raftstore/*.go", "!**/raftstore/**/*.go"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: only raftstore knows raft}
            - {pkg: github.com/hashicorp/raft-boltdb, desc: only raftstore knows raft's store}
        diskqueue:
          files: ["!**/node/internal/spool/*.go"]
          deny: [{pkg: github.com/nsqio/go-diskqueue, desc: only node/internal/spool knows the files of disk queues}]
        prometheus:
          files: ["!**/cmd/internal/metrics/*.go", "!**/cmd/internal/metrics/process/*.go"]
          deny: [{pkg: github.com/prometheus, desc: only cmd/internal/metrics speaks to Prometheus}]
        httprouter:
          files: ["!**/httpapi/*.go"]
          deny: [{pkg: github.com/julienschmidt/httprouter, desc: only httpapi routes}]
        toml:
          files: ["!**/cmd/internal/tomlfile/*.go"]
          deny: [{pkg: github.com/BurntSushi/toml, desc: only tomlfile reads and writes TOML}]
  exclusions:
    rules:
      - path: _test\.go
        linters: [errcheck, errorlint] # a test may ask for exactly this error
      - path: internal/testing/peers/
        linters: [errcheck]
        text: "`(c|conn)\\.Close`" # closing, as above
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
