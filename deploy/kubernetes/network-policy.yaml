# Generated from deploy/helm/kelda by `make manifests`.
# Without the chart's security.enabled, everyone who reaches port 8080 can read and write everything.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kelda
  labels:
    app.kubernetes.io/name: kelda
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: kelda
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: kelda
      ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
        - {port: 8946, protocol: TCP}
    # Clients and monitoring: the pods of this namespace, and of namespaces with the label.
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kelda-client: "true"
      ports:
        - {port: 8080, protocol: TCP}
