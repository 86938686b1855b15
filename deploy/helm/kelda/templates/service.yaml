{{- $name := include "kelda.name" . -}}
# The address for clients. Any ready node takes any call.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
spec:
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - {name: client, port: 8080, targetPort: client, protocol: TCP}
    {{- if (.Values.kafka).enabled }}
    - {name: kafka, port: 9092, targetPort: kafka, protocol: TCP}
    {{- end }}
