{{/*
The name of the objects, and the only label of the selectors: Kubernetes cannot add one to an existing stateful set.
A longer name would not fit into the revision label of the pods.
*/}}
{{- define "kelda.name" -}}
{{- $name := .Values.fullnameOverride | default (contains "kelda" .Release.Name | ternary .Release.Name (print .Release.Name "-kelda")) -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) -}}
{{- fail (printf "%s cannot name the objects: set fullnameOverride to at most 52 lowercase letters, digits and dashes, a letter first" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Helm would print a tag such as 20260101 with an exponent. */}}
{{- define "kelda.image" -}}
{{ .repository }}:{{ kindIs "string" .tag | ternary .tag (int64 .tag) }}
{{- end -}}

{{- define "kelda.seeds" -}}
{{- $name := include "kelda.name" . -}}
{{- range $index := until (int (min .Values.replicas 9)) -}}
{{ if $index }},{{ end }}{{ $name }}-{{ $index }}.{{ $name }}-nodes:7946
{{- end -}}
{{- end -}}
