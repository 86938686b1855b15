{{- $name := include "kelda.name" . -}}
# Gives each node the DNS name that --seeds uses.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    app.kubernetes.io/name: {{ $name }}
spec:
  clusterIP: None
  # A node becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - {name: gossip-tcp, port: 7946, targetPort: gossip-tcp, protocol: TCP}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
    - {name: peer, port: 8946, targetPort: peer, protocol: TCP}
    {{- if (.Values.kafka).enabled }}
    - {name: kafka, port: 9092, targetPort: kafka, protocol: TCP}
    {{- end }}
