apiVersion: v2
name: tinykv
description: A Redis server that fails over for any client, and keeps every acknowledged write
keywords: [redis, valkey, raft]
# A release sets the version, and the image in values.yaml: see packaging/chart.
version: 0.0.0-dev
kubeVersion: ">=1.27.0-0"
