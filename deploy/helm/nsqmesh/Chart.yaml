apiVersion: v2
name: nsqmesh
description: NSQ's messaging as a mesh, with durable and replicated topics
type: application
version: 1.3.0
# This is the tag that "make image" builds. A packaged chart has the tag of its release instead.
appVersion: dev
kubeVersion: ">=1.27.0-0"
home: https://github.com/nsqmesh/nsqmesh
