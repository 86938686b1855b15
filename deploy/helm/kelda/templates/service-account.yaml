{{- if and .Values.security.kubernetes.enabled (not .Values.serviceAccountName) }}
{{- $name := include "kelda.name" . -}}
# It needs no role: every service account may read the API server's public keys.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
{{- end }}
