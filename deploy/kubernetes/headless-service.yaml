# Generated from deploy/helm/kelda by `make manifests`.
# Gives each node the DNS name that --seeds uses.
apiVersion: v1
kind: Service
metadata:
  name: kelda-nodes
  labels:
    app.kubernetes.io/name: kelda
spec:
  clusterIP: None
  # A node becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kelda
  ports:
    - {name: gossip-tcp, port: 7946, targetPort: gossip-tcp, protocol: TCP}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
    - {name: peer, port: 8946, targetPort: peer, protocol: TCP}
