{{- if (.Values.backup | default dict).enabled }}
{{- $backup := .Values.backup }}
{{- $name := include "meshnode.name" . }}
{{- $tls := .Values.tls.secretName }}
{{- $openShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if kindIs "bool" .Values.openShift }}{{ $openShift = .Values.openShift }}{{ end }}
{{- $user := .Values.userId | default 7946 | int }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The name of a CronJob has at most 52 characters.
  name: {{ $name | trunc 45 | trimSuffix "-" }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "meshnode.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 14400
      template:
        metadata:
          # With the members' name, the Services and the disruption budget would select this pod.
          labels:
            app.kubernetes.io/name: meshnode-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          securityContext:
            runAsNonRoot: true
            {{- if not $openShift }}
            runAsUser: {{ $user }}
            runAsGroup: {{ $user }}
            fsGroup: {{ $user }}
            {{- end }}
            seccompProfile: {type: RuntimeDefault}
          {{- with .Values.imagePullSecrets }}
          imagePullSecrets: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.nodeSelector }}
          nodeSelector: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.tolerations }}
          tolerations: {{- toYaml . | nindent 12 }}
          {{- end }}
          containers:
            - name: backup
              image: {{ required "backup.image must name an image of the target `backup` of cluster/Dockerfile" $backup.image | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command: [meshnode-backup, store]
              env:
                - {name: MESHNODE_NODE, value: "http{{ if $tls }}s{{ end }}://{{ $name }}.{{ .Release.Namespace }}.svc:{{ .Values.service.port }}"}
                - name: MESHNODE_ADMIN_TOKEN
                  valueFrom: {secretKeyRef: {name: {{ .Values.secretName | quote }}, key: admin-token}}
                {{- if $tls }}
                - {name: MESHNODE_CA_FILE, value: /etc/meshnode/tls/ca.crt}
                {{- end }}
                - {name: BACKUP_BUCKET, value: {{ required "backup.bucket must name a bucket" $backup.bucket | quote }}}
                - {name: BACKUP_KEEP_DAYS, value: {{ $backup.keepDays | int | quote }}}
                - {name: BACKUP_KEEP_ALL_DAYS, value: {{ $backup.keepAllDays | int | quote }}}
                - {name: BACKUP_KEEP_DAILY_DAYS, value: {{ $backup.keepDailyDays | int | quote }}}
              envFrom:
                - secretRef: {name: {{ $backup.secretName | quote }}}
              securityContext: {{- include "meshnode.containerSecurity" . | nindent 16 }}
              resources: {{- toYaml $backup.resources | nindent 16 }}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                {{- if $tls }}
                - {name: tls, mountPath: /etc/meshnode/tls, readOnly: true}
                {{- end }}
          volumes:
            - {name: tmp, emptyDir: {}}
            {{- if $tls }}
            - name: tls
              secret:
                secretName: {{ quote $tls }}
                items: [{key: {{ $backup.caKey | quote }}, path: ca.crt}]
            {{- end }}
{{- end }}
