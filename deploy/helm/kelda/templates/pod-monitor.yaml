{{- if .Values.podMonitor.enabled }}
{{- $name := include "kelda.name" . -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- merge (dict "app.kubernetes.io/name" $name) .Values.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  podMetricsEndpoints:
    - port: client
      {{- if include "kelda.scrapesWithTLS" . }}
      scheme: https
      authorization:
        credentials: {name: {{ .Values.podMonitor.tokenSecret | default (print $name "-monitor") | quote }}, key: token}
      tlsConfig:
        {{- with .Values.podMonitor.tlsConfig }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        # Prometheus calls the address of the pod, which is in no certificate.
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ .Values.security.certificateSecret | default (include "kelda.secret" .) | quote }}, key: ca.crt}
        {{- end }}
      {{- end }}
      relabelings:
        # The dashboards show one job as one cluster.
        - {targetLabel: job, replacement: kelda/{{ .Release.Namespace }}/{{ $name }}}
        # The name of the node, as in the label `peer` of other nodes.
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
