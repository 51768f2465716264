# The Debian package, made by make deb. Data (/var/lib/nsqmesh) and the user stay when it is removed.
name: nsqmesh
arch: ${GOARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The nsqmesh authors <nsqmesh@example.org>
description: |
  NSQ's messaging as a mesh
  Every node is an nsqd and an nsqlookupd; nodes find each other by gossip. Clients of NSQ work with it unchanged.
homepage: https://github.com/nsqmesh/nsqmesh
license: MIT
recommends: [ca-certificates, tzdata]
contents:
  - {src: "${BINARY}", dst: /usr/bin/nsqmesh, file_info: {mode: 0755}, expand: true}
  - {src: deploy/debian/nsqmesh.service, dst: /lib/systemd/system/nsqmesh.service}
  - {dst: /etc/nsqmesh, type: dir, file_info: {mode: 0750}}
  # postinst copies this to /etc/nsqmesh once. If dpkg owned that copy, each change of ours would make it ask every user who has edited the
  # file, and apt-get -y would fail.
  - {src: deploy/debian/nsqmesh.toml, dst: /usr/share/nsqmesh/nsqmesh.toml, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/nsqmesh/copyright}
  - {src: "${LICENSES}", dst: /usr/share/doc/nsqmesh/THIRD_PARTY_LICENSES, file_info: {mode: 0644}, expand: true}
  - {src: CHANGELOG.md, dst: /usr/share/doc/nsqmesh/CHANGELOG.md}
scripts: {postinstall: deploy/debian/postinst, preremove: deploy/debian/prerm, postremove: deploy/debian/postrm}
