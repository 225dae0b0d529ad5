# Gives each pod the name under which the others join it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "meshnode.name" . }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "meshnode.labels" . | nindent 4 }}
    app.kubernetes.io/component: members
spec:
  clusterIP: None
  # A pod becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: {{- include "meshnode.selector" . | nindent 4 }}
  ports:
    - {name: mesh-tcp, port: 7946, protocol: TCP}
    - {name: mesh-udp, port: 7946, protocol: UDP}
    - {name: http, port: 7950, protocol: TCP}
---
# For clients and workers. Any node answers any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "meshnode.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "meshnode.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "meshnode.selector" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.service.port }}, targetPort: http, protocol: TCP}
