apiVersion: v2
name: warlock
description: A strongly consistent lock manager and key-value store that speaks the Redis protocol
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.25.0-0"
