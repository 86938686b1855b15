apiVersion: v2
name: kelda
description: A durable, partitioned log that speaks gRPC
version: 0.5.0
# The sleep of the preStop hook needs it.
kubeVersion: ">=1.30.0-0"
