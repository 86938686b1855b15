{{- if .Values.networkPolicy.enabled }}
{{- $name := include "kelda.name" . -}}
# Without the chart's security.enabled, everyone who reaches port 8080 can read and write everything.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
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
        {{- if (.Values.kafka).enabled }}
        - {port: 9092, protocol: TCP}
        {{- end }}
{{- end }}
