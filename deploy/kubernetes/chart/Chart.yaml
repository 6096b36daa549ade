apiVersion: v2
name: ferricstore
description: A durable, Redis-compatible data store, as one node or a cluster
version: 0.6.0
appVersion: 0.6.0
