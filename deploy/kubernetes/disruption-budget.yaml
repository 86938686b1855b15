# A partition with three replicas survives the loss of one node, however many nodes there are.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kelda
  labels:
    app.kubernetes.io/name: kelda
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kelda
