{{- $name := include "meshnode.name" . }}
{{- $image := printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
{{- $tls := .Values.tls.secretName }}
{{- $main := pick .Values "replicas" "resources" "storage" "nodeSelector" "tolerations" "affinity" "hostSpread" }}
{{- $openShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if kindIs "bool" .Values.openShift }}{{ $openShift = .Values.openShift }}{{ end }}
{{- $user := .Values.userId | default 7946 | int }}
{{- $sandbox := .Values.sandbox | default dict }}
{{- $seccomp := .Values.seccompProfile | default (dict "type" "RuntimeDefault") }}
{{- $appArmor := .Values.appArmorProfile }}
{{- if $sandbox.enabled }}
{{- if eq $seccomp.type "RuntimeDefault" }}{{ $seccomp = dict "type" "Unconfined" }}{{ end }}
{{- $appArmor = $appArmor | default (dict "type" "Unconfined") }}
{{- else if $sandbox.proc }}
{{- fail "sandbox.proc needs sandbox.enabled" }}
{{- end }}
{{- $pools := dict "main" $main }}
{{- if .Values.gpu.replicas }}{{ $_ := set $pools "gpu" .Values.gpu }}{{ end }}
{{- range $poolName, $pool := $pools }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}{{ if ne $poolName "main" }}-{{ $poolName }}{{ end }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "meshnode.labels" $ | nindent 4 }}
spec:
  replicas: {{ $pool.replicas }}
  serviceName: {{ $name }}-members
  # No pod is ready before the others exist: they bootstrap the mesh together.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $pool.updateStrategy | default "RollingUpdate" }}
  selector:
    matchLabels:
      {{- include "meshnode.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $poolName }}
  template:
    metadata:
      labels:
        {{- include "meshnode.selector" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $poolName }}
      {{- $annotations := dict "kubectl.kubernetes.io/default-container" "meshnode" }}
      annotations: {{- merge (dict) ($.Values.podAnnotations | default dict) $annotations | toYaml | nindent 8 }}
    spec:
      # Kubernetes would add variables named MESHNODE_*, which is where the daemon reads its settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # The daemon needs at most 30 s to hand over its work.
      terminationGracePeriodSeconds: 45
      {{- if $sandbox.proc }}
      # Kubernetes unmasks /proc only in a user namespace.
      hostUsers: false
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not $openShift }}
        runAsUser: {{ $user }}
        runAsGroup: {{ $user }}
        fsGroup: {{ $user }}
        {{- end }}
        # Otherwise every start would make the node's keys accessible to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {{ toJson $seccomp }}
        {{- with $appArmor }}
        appArmorProfile: {{ toJson . }}
        {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $pool.runtimeClassName }}
      runtimeClassName: {{ quote . }}
      {{- end }}
      {{- with $pool.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $pool.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $affinity := deepCopy ($pool.affinity | default dict) }}
      {{- if $.Values.separateMachines }}
      {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $apart := $affinity.podAntiAffinity | default dict }}
      {{- $members := dict "matchLabels" (include "meshnode.selector" $ | fromYaml) }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
      {{- $_ := set $apart $required (append (get $apart $required | default list) $term) }}
      {{- $_ := set $affinity "podAntiAffinity" $apart }}
      {{- end }}
      {{- with $affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $rule := dict "topology.kubernetes.io/zone" $.Values.zoneSpread "kubernetes.io/hostname" ($pool.hostSpread | default "ScheduleAnyway") }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $rule }}
          maxSkew: 1
          # Otherwise a machine that takes no such pod, like the control plane, would count as an empty one.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              {{- include "meshnode.selector" $ | nindent 14 }}
              app.kubernetes.io/component: {{ $poolName }}
        {{- end }}
      initContainers:
        # Each node would generate a token of its own, but a client of the Service needs one that all accept.
        - name: admin-token
          image: {{ $pool.image | default $image | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [sh, -euc, "umask 077; mkdir -p /data/node; cat /etc/meshnode/secret/admin-token >/data/node/admin.token"]
          securityContext: {{- include "meshnode.containerSecurity" $ | nindent 12 }}
          resources: {{- toYaml $pool.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/meshnode/secret, readOnly: true}
      containers:
        - name: meshnode
          image: {{ $pool.image | default $image | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [meshnode]
          args: {{ prepend $.Values.extraArgs "start" | toJson }}
          workingDir: /etc/meshnode/definitions
          env:
            - {name: HOME, value: /data}
            - {name: USER, value: meshnode}
            - {name: MESHNODE_DATA, value: /data/node}
            - {name: MESHNODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: MESH_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            # Brackets suit both families. With an IPv6 address, the node listens on :: in place of 0.0.0.0.
            - {name: MESHNODE_ADVERTISE, value: "[$(MESH_POD_IP)]"}
            # Empty, and then ignored, where Kubernetes does not copy the machine's zone to its pods.
            - name: MESHNODE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: MESHNODE_HTTP, value: "0.0.0.0:7950"}
            - {name: MESHNODE_JOIN, value: {{ include "meshnode.seeds" $ | quote }}}
            - {name: MESHNODE_TOKEN_FILE, value: /etc/meshnode/secret/join-token}
            - {name: MESHNODE_DEFINITIONS, value: /etc/meshnode/definitions}
            - {name: MESHNODE_TAG, value: pool={{ $poolName }}}
            {{- if $pool.noReplicas }}
            - {name: MESHNODE_NO_REPLICAS, value: "true"}
            {{- end }}
            {{- if $tls }}
            - {name: MESHNODE_TLS_CERT, value: /etc/meshnode/tls/tls.crt}
            - {name: MESHNODE_TLS_KEY, value: /etc/meshnode/tls/tls.key}
            {{- else }}
            - {name: MESHNODE_PLAIN_HTTP, value: "true"}
            {{- end }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $.Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: mesh-tcp, containerPort: 7946, protocol: TCP}
            - {name: mesh-udp, containerPort: 7946, protocol: UDP}
            - {name: http, containerPort: 7950, protocol: TCP}
          # Holds back a rolling update or an eviction until this node has caught up. As a readiness probe, the same
          # condition would take all pods out of the Service whenever one is away.
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - timeout {{ $.Values.catchUpSeconds }} sh -c 'until meshnode status --replicated; do sleep 1; done' >/dev/null 2>&1 || meshnode status --ready
            timeoutSeconds: {{ add $.Values.catchUpSeconds 30 }}
            periodSeconds: 2
            failureThreshold: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ if $tls }}HTTPS{{ else }}HTTP{{ end }}}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ if $tls }}HTTPS{{ else }}HTTP{{ end }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext: {{- include "meshnode.containerSecurity" $ | nindent 12 }}
            {{- if $sandbox.proc }}
            procMount: Unmasked
            {{- end }}
          resources: {{- toYaml $pool.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/meshnode/secret, readOnly: true}
            - {name: definitions, mountPath: /etc/meshnode/definitions, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/meshnode/tls, readOnly: true}
            {{- end }}
            {{- if eq $poolName "gpu" }}
            - {name: shm, mountPath: /dev/shm}
            {{- end }}
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ $.Values.secretName | quote }}
            defaultMode: 288 # 0440
            items:
              - {key: join-token, path: join-token}
              - {key: admin-token, path: admin-token}
        - name: definitions
          configMap: {name: {{ $.Values.definitionsConfigMap | default (printf "%s-definitions" $name) | quote }}}
        - {name: tmp, emptyDir: {}}
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ quote $tls }}
            defaultMode: 288
            items:
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
        {{- end }}
        {{- if eq $poolName "gpu" }}
        # Engines that use several GPUs exchange data through shared memory.
        - {name: shm, emptyDir: {medium: Memory}}
        {{- end }}
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        # A claim inherits the label by which Argo CD may track resources, and would be pruned with its StatefulSet.
        annotations: {argocd.argoproj.io/sync-options: "Prune=false,Delete=false"}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $pool.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ $pool.storage.size | quote }}}}
{{- end }}
