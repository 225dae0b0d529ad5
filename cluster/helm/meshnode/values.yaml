# docs/guides/kubernetes.md shows how to install the chart.

image:
  # No image is published. Build cluster/Dockerfile, and push it to your registry.
  repository: meshnode
  # By default the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# An existing Secret with two keys: `admin-token` for HTTP, and `join-token` from `meshnode token --new --nodes N`,
# where N is the number of pods in both pools at the first installation.
secretName: meshnode

# At least 3. The guide says how to remove a node.
replicas: 3
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 2Gi}
storage:
  size: 10Gi
  className: ""
nodeSelector: {}
tolerations: []
affinity: {}
# ScheduleAnyway prefers an even spread over machines. DoNotSchedule requires it, which can leave a pod Pending if a
# machine is full, or if its volume is bound to one.
hostSpread: ScheduleAnyway
# Never two pods on one machine, in either pool. A pod stays Pending until a machine is free for it.
separateMachines: false

# A second pool of members, on machines with GPUs.
gpu:
  replicas: 0
  # Recommended: the pool holds no data, so its pods may all stop at once. They then do not count for the token's --nodes.
  noReplicas: false
  # A full reference to an image with meshnode and an engine. By default the image above.
  image: ""
  runtimeClassName: ""
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {nvidia.com/gpu: 1}
  # It also holds the downloaded models.
  storage:
    size: 100Gi
    className: ""
  nodeSelector: {}
  tolerations:
    - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
  affinity: {}
  # DoNotSchedule needs a nodeSelector here, or machines without a GPU count as empty ones.
  hostSpread: ScheduleAnyway
  # With RollingUpdate, both pools would restart a member at the same time, and some partitions would lose their quorum.
  updateStrategy: OnDelete

# ScheduleAnyway prefers an even spread over zones, and DoNotSchedule requires it.
zoneSpread: ScheduleAnyway
# A new pod counts as ready once the mesh is fully replicated, or after this long.
catchUpSeconds: 120

# Files by name: definitions, and the programs that they run. The nodes apply changes without a restart.
definitions: {}
# An existing ConfigMap to use instead.
definitionsConfigMap: ""

service:
  type: ClusterIP
  port: 7950
  annotations: {}

tls:
  # An existing Secret with `tls.crt` and `tls.key`. The API then serves HTTPS only, and otherwise plain HTTP.
  secretName: ""

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # With TLS. By default it trusts `ca.crt` of that Secret, and expects the name SERVICE.NAMESPACE.svc.
  tlsConfig: {}

# A CronJob that stores encrypted backups in S3. docs/reference/backups.md explains it.
backup:
  enabled: false
  # A full reference to an image of the target `backup` of cluster/Dockerfile.
  image: ""
  # BUCKET or BUCKET/PREFIX.
  bucket: ""
  # An existing Secret with BACKUP_PASSWORD, and rclone's variables such as RCLONE_S3_ENDPOINT.
  secretName: meshnode-backup
  schedule: "17 * * * *"
  # 0 keeps all backups.
  keepDays: 30
  # Of the backups that are older than these numbers of days, one a day and one a week are kept. 0 turns each off.
  keepAllDays: 0
  keepDailyDays: 0
  # With TLS, the key of that Secret which the job trusts. The certificate must have the name SERVICE.NAMESPACE.svc.
  caKey: ca.crt
  serviceAccountName: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 512Mi}

# The user and group id of the pods.
userId: 7946
# Leaves the user and group ids to the cluster. By default, `helm install` detects OpenShift; `false` keeps `userId` there.
openShift: null
# The sandbox of run_code and other tools; see docs/reference/sandbox.md.
sandbox:
  # The runtime's default profiles forbid the sandbox's namespaces, so this makes both Unconfined, unless you name others
  # below. The pod security levels `baseline` and `restricted` refuse Unconfined. It needs Kubernetes 1.30.
  enabled: false
  # Gives the sandbox /proc, which many compilers and runtimes need. The pods then get user namespaces of their own, which
  # needs Kubernetes 1.33, Linux 6.3, and volumes that support id-mapped mounts.
  proc: false
seccompProfile: {type: RuntimeDefault}
appArmorProfile: {}

# For both pools.
extraArgs: []
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
serviceAccountName: ""
