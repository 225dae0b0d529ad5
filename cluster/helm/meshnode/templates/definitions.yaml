{{- if and .Values.definitions .Values.definitionsConfigMap }}
{{- fail "set either definitions or definitionsConfigMap, not both" }}
{{- end }}
{{- if not .Values.definitionsConfigMap }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "meshnode.name" . }}-definitions
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "meshnode.labels" . | nindent 4 }}
data: {{- toYaml .Values.definitions | nindent 2 }}
{{- end }}
