{{/* Short enough for the suffixes that the chart and the StatefulSet controller add. */}}
{{- define "meshnode.name" -}}
{{- $name := ternary .Release.Name (printf "%s-meshnode" .Release.Name) (contains "meshnode" .Release.Name) -}}
{{- $name | trunc 48 | trimSuffix "-" -}}
{{- end }}

{{- define "meshnode.selector" -}}
app.kubernetes.io/name: meshnode
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "meshnode.labels" -}}
{{ include "meshnode.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The first three pods. The list does not depend on `replicas`, so that scaling restarts nothing. */}}
{{- define "meshnode.seeds" -}}
{{- $name := include "meshnode.name" . -}}
{{- range $index := until 3 -}}
{{ if $index }},{{ end }}{{ $name }}-{{ $index }}.{{ $name }}-members.{{ $.Release.Namespace }}.svc:7946
{{- end -}}
{{- end }}

{{- define "meshnode.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
