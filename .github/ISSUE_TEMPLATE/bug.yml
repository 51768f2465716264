name: Bug report
description: nsqmesh does something other than its manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Please look at the [known issues](https://github.com/nsqmesh/nsqmesh/blob/main/docs/known-issues.md) first.
        Remove tokens, passwords, gossip keys and private message bodies from all that you paste.
        If messages are missing, keep a copy of the data directories.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: If messages were lost or repeated, say how many, and whether their publishes were acknowledged.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we make it happen?
      description: Name any restart, drain, upgrade or full disk that came before it.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `nsqmesh version`, for each node if they differ.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Your set-up
      description: The number of nodes and sidecars, their options, the platform, and your client library with its version.
  - type: textarea
    id: output
    attributes:
      label: Status and logs
      description: The output of `nsqmesh status` and `nsqmesh policy list`, and the nodes' logs from that time.
      render: text
