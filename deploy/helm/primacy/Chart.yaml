apiVersion: v2
name: primacy
description: Valkey or Redis at three sites with one writer, failover without a person, and unchanged clients
type: application
version: 0.7.0
appVersion: 0.7.0
# The server is a sidecar, so that it stops after the node.
kubeVersion: ">=1.29.0-0"
