{{- define "kelda.secret" -}}
{{ .Values.security.secret | default (print (include "kelda.name" .) "-secrets") }}
{{- end -}}

{{/* Empty while scrapes need no TLS: during the first phase of a change-over, some pods do not speak it yet. */}}
{{- define "kelda.scrapesWithTLS" -}}
{{- with .Values.security }}
{{- if and .enabled (or (eq .tls "required") (eq .auth "enforce")) }}yes{{ end }}
{{- end }}
{{- end -}}

{{- define "kelda.securityArgs" -}}
- --secrets=/etc/kelda/secrets
- --tls={{ .tls }}
- --auth={{ .auth }}
{{- if or (ne .tls "required") (ne .auth "enforce") }}
- --insecure
{{- end }}
{{- if .certificateSecret }}
- --tls-cert-file=/etc/kelda/certificate/tls.crt
- --tls-key-file=/etc/kelda/certificate/tls.key
{{- end }}
{{- if .oidc.issuers }}
- {{ print "--oidc-issuer=" (join "," .oidc.issuers) | quote }}
- {{ print "--oidc-audience=" .oidc.audience | quote }}
- {{ print "--oidc-groups-claim=" .oidc.groupsClaim | quote }}
{{- if .oidc.caConfigMap }}
- --oidc-ca-file=/etc/kelda/oidc/ca.crt
{{- end }}
{{- end }}
{{- if .kubernetes.enabled }}
- --kubernetes-auth
- {{ print "--kubernetes-audience=" .kubernetes.audience | quote }}
{{- end }}
{{- end -}}

{{/* Whole directories, since the kubelet does not update a file that is mounted with subPath. */}}
{{- define "kelda.securityMounts" -}}
- {name: secrets, mountPath: /etc/kelda/secrets, readOnly: true}
{{- if .certificateSecret }}
- {name: certificate, mountPath: /etc/kelda/certificate, readOnly: true}
{{- end }}
{{- if .oidc.caConfigMap }}
- {name: oidc, mountPath: /etc/kelda/oidc, readOnly: true}
{{- end }}
{{- end -}}

{{- define "kelda.securityVolumes" -}}
- name: secrets
  secret: {secretName: {{ include "kelda.secret" . | quote }}, defaultMode: 0440}
{{- with .Values.security.certificateSecret }}
- name: certificate
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- with .Values.security.oidc.caConfigMap }}
- name: oidc
  configMap: {name: {{ quote . }}}
{{- end }}
{{- end -}}
