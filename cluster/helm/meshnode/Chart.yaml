apiVersion: v2
name: meshnode
description: Durable AI agents on a mesh of nodes.
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.27.0-0"
