# One budget for both pools, since every member holds replicas.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "meshnode.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "meshnode.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "meshnode.selector" . | nindent 6 }}
      {{- if .Values.gpu.noReplicas }}
      # Otherwise a GPU pod that is away would block the eviction of every other pod.
      app.kubernetes.io/component: main
      {{- end }}
