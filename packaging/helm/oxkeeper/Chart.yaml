apiVersion: v2
name: oxkeeper
description: Oxkeeper, a drop-in replacement for Apache ZooKeeper
type: application
version: 0.11.0
appVersion: "0.11.0"
kubeVersion: ">=1.21.0-0"
