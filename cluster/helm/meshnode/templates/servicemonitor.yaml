{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "meshnode.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "meshnode.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alerts in cluster/prometheus expect the job `meshnode`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "meshnode.selector" . | nindent 6 }}
      app.kubernetes.io/component: members
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval | quote }}
      authorization:
        credentials: {name: {{ .Values.secretName | quote }}, key: admin-token}
      {{- if .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        {{- with .Values.serviceMonitor.tlsConfig }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        serverName: {{ include "meshnode.name" . }}.{{ .Release.Namespace }}.svc
        ca: {secret: {name: {{ .Values.tls.secretName | quote }}, key: ca.crt}}
        {{- end }}
      {{- end }}
{{- end }}
