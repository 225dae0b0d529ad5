apiVersion: v2
name: meshnode
description: Durable AI agents on a mesh of nodes.
type: application
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.27.0-0"
