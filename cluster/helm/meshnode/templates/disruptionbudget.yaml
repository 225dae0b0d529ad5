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
