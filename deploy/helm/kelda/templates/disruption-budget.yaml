{{- $name := include "kelda.name" . -}}
# A partition with three replicas survives the loss of one node, however many nodes there are.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
spec:
  maxUnavailable: 1
  # A pod that is catching up is not ready, but a majority may need its vote.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
