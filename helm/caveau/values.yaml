# Image. Build it from the repository's Dockerfile and push it where the cluster can pull it.
image:
  repository: caveau
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A complete server, as from `caveau setup`: the user admin, a recovery key, KV at secret/, the web UI, Kubernetes auth,
# and verified daily snapshots.
setup:
  enabled: false
  # The public address, for links, OIDC and passkeys. If empty, it is https:// and the host of the Ingress.
  address: ""
  # Each pod's second volume, for the snapshots.
  backups:
    size: 10Gi
    # That of the data if empty. Prefer a class on other disks.
    className: ""
  # With a bucket, snapshots are also uploaded to S3.
  s3:
    bucket: ""
    region: ""
    # The URL of a service other than AWS.
    endpoint: ""
    # The folder in the bucket, which no other server may use; NAME if empty.
    prefix: ""
    # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. If empty, the pod needs an IAM role.
    secretName: ""

# Number of nodes: 1, 3, 5 or 7. A cluster of three survives the failure of one node, and a cluster of five the failure
# of two. Increasing it adds nodes to a running cluster. They join automatically and are unsealed like the others.
replicas: 1

nameOverride: ""
fullnameOverride: ""

# TLS between clients and the server. Without it, others can read tokens and secrets on the network. Disable it only if a
# service mesh encrypts the traffic, and then also set allowClearText.
tls:
  enabled: true
  # A Secret of type kubernetes.io/tls, with tls.crt and tls.key, as created by `kubectl create secret tls`. If empty,
  # the chart creates the Secret NAME-tls: a certificate for the in-cluster names, with its own CA in ca.crt.
  secretName: ""
  # Key in that Secret that holds the CA trusted by joining nodes and by the `caveau` CLI inside the pods. If empty,
  # they trust every certificate in the Secret: ca.crt, if present, and the contents of tls.crt.
  caKey: ""
  # Server name that joining nodes and the `caveau` CLI inside the pods verify; NAME.NAMESPACE.svc if empty.
  serverName: ""
  allowClearText: false

# How pods are unsealed after they start. Without a Secret, operators unseal every pod with key shares.
seal:
  # A Secret with the auto-unseal key in unseal.key (32 bytes in hex). With one replica, a new server is also
  # initialized automatically: its first user is admin, with the password in admin.password of the same Secret.
  # It takes its recovery key from recovery.key (32 bytes in base64), and saves daily snapshots on its data volume.
  secretName: ""
  # Let the chart create this Secret, as NAME-keys. If null, a new installation does so if it also creates the
  # certificate or has setup.enabled, and an upgrade changes nothing.
  generate: null
  # The ID under which the data refers to the key; "chart" if empty. Change it only to replace the key: see
  # docs/helm-recovery.md.
  keyId: ""
  # While you replace the key: the Secret and the keyId of the old one.
  previousSecretName: ""
  previousKeyId: ""
  # With several pods, unsealed pods unseal their restarted peers.
  peer: false

# Listen address in the pod. Use "[::]:8200" in an IPv6-only cluster.
listenAddress: 0.0.0.0:8200

# URL advertised to clients; https://NAME.NAMESPACE.svc:8200 if empty.
apiAddr: ""

# Operations that need only key shares and no token: a list with "generate-root", "rekey" or both.
unauthenticatedAccess: null

# Additional server configuration in HCL: see docs/configuration.md. Ignored if server.*.config is set.
extraConfig: |
  log_format = "json"

service:
  type: ClusterIP
  port: 8200
  annotations: {}

ingress:
  enabled: false
  className: ""
  host: ""
  # Secret with the certificate that the ingress presents.
  tlsSecretName: ""
  # Also serve plain HTTP although there is a certificate, for a tunnel that ends TLS in front of the controller.
  allowHttp: false
  # Create a ServersTransport, with which Traefik verifies the server. If null, a new Ingress gets one if the cluster has
  # Traefik and the chart creates the certificate.
  traefik: null
  # Tell another controller how to reach the server, such as
  # nginx.ingress.kubernetes.io/backend-protocol: HTTPS
  annotations: {}

# Store the data in an existing PostgreSQL database instead of on a volume for each node: see docs/details/helm.md.
postgresql:
  # A Secret with the database's connection URL, including the password. If empty, the nodes use Raft storage.
  secretName: ""
  # Key in that Secret that holds the URL.
  secretKey: uri

# Notifications about problems: see docs/telemetry.md.
notify:
  # A Secret with Apprise URLs in the key `urls`, a URL for the heartbeat in `heartbeat_url`, or both.
  secretName: ""

# Persistent storage for each node.
storage:
  size: 10Gi
  # The cluster's default if empty.
  className: ""
  annotations: {}

resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 512Mi

serviceAccount:
  create: true
  # The release name if empty.
  name: ""
  annotations: {}

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
terminationGracePeriodSeconds: 30

# Values of the official Vault chart. They have the same meaning here, with the exceptions listed in
# docs/details/helm.md. If one is null or empty, its counterpart above applies.

global:
  enabled: true
  # Namespace to install into; the release namespace if empty.
  namespace: ""
  imagePullSecrets: []
  # Whether clients use plain HTTP. If null, this follows tls.enabled, or the listener in server.*.config.
  tlsDisable: null
  # A server outside the cluster, for the injector and the CSI provider. The chart then installs no server.
  externalVaultAddr: ""
  openshift: false
  commonLabels: {}
  serverTelemetry:
    prometheusOperator: false

server:
  # "-" follows global.enabled.
  enabled: "-"
  # Ignored if the repository is an image of Vault or OpenBao: then `image` applies.
  image:
    repository: ""
    tag: ""
    pullPolicy: ""

  # A single node. `config` replaces the entire generated configuration.
  standalone:
    enabled: "-"
    config: ""
  # Several nodes. They use Raft storage unless `postgresql` or `config` sets another storage backend.
  ha:
    enabled: false
    replicas: 3
    apiAddr: null
    clusterAddr: null
    config: ""
    raft:
      enabled: false
      # Whether to use the pod name as the node ID. True if null.
      setNodeId: null
      config: ""
    disruptionBudget:
      enabled: true
      # If null: 1.
      maxUnavailable: null
  # An in-memory dev server that is ready immediately, for evaluation.
  dev:
    enabled: false
    devRootToken: root

  dataStorage:
    enabled: true
    size: ""
    # If empty: /var/lib/caveau, or /vault/data with a custom configuration.
    mountPath: ""
    storageClass: null
    accessMode: ReadWriteOnce
    annotations: null
    labels: {}
  auditStorage:
    enabled: false
    size: 10Gi
    mountPath: /vault/audit
    storageClass: null
    accessMode: ReadWriteOnce
    annotations: null
    labels: {}
  persistentVolumeClaimRetentionPolicy: {}

  logLevel: ""
  logFormat: ""
  extraArgs: ""
  extraEnvironmentVars: {}
  # - {envName: AWS_SECRET_ACCESS_KEY, secretName: NAME, secretKey: KEY}
  extraSecretEnvironmentVars: []
  # - {type: secret, name: NAME}: mounted at /vault/userconfig/NAME
  extraVolumes: []
  volumes: []
  volumeMounts: []
  extraInitContainers: []
  extraContainers: []
  extraPorts: []
  shareProcessNamespace: false
  hostNetwork: false
  hostAliases: []

  # Each probe takes enabled, path, port or execCommand, and Kubernetes' own settings, such as periodSeconds.
  readinessProbe: {}
  livenessProbe: {}
  preStopSleepSeconds: 5
  preStop: []
  postStart: []
  terminationGracePeriodSeconds: null

  podManagementPolicy: Parallel
  # If empty: RollingUpdate with setup.enabled, and otherwise OnDelete.
  updateStrategyType: ""
  # Annotate pods with a hash of the configuration, to show which still need a restart. RollingUpdate implies it.
  includeConfigAnnotation: false
  resources: {}
  annotations: null
  extraLabels: {}
  nodeSelector: null
  tolerations: []
  affinity: null
  topologySpreadConstraints: []
  priorityClassName: ""
  uid: 65532
  gid: 65532
  statefulSet:
    annotations: null
    # Each setting replaces the chart's default.
    securityContext:
      pod: null
      container: null

  serviceAccount:
    create: null
    name: ""
    createSecret: false
    annotations: null
    extraLabels: {}
    # Let the nodes of a cluster set vault-active and other labels on their pods, for the service selectors.
    serviceDiscovery:
      enabled: true
  # Allow TokenReview calls and reading service accounts, for the Kubernetes auth method.
  authDelegator:
    enabled: true

  # The service NAME selects every node. In a cluster, NAME-active selects the active node and NAME-standby the others.
  service:
    enabled: true
    active:
      enabled: true
      annotations: null
    standby:
      enabled: true
      annotations: null
    instanceSelector:
      enabled: true
    type: ""
    clusterIP: ""
    port: null
    targetPort: api
    nodePort: null
    activeNodePort: null
    standbyNodePort: null
    externalTrafficPolicy: Cluster
    ipFamilyPolicy: ""
    ipFamilies: []
    # Whether NAME also includes sealed nodes. If null: only with a custom configuration.
    publishNotReadyAddresses: null
    annotations: null

  ingress:
    enabled: false
    labels: {}
    annotations: null
    ingressClassName: ""
    pathType: Prefix
    activeService: true
    hosts: []
    extraPaths: []
    tls: []
  httproute:
    enabled: false
    labels: {}
    annotations: null
    activeService: true
    parentRefs: []
    hostnames: []
    matches: []
    filters: []
    additionalRules: []
  # Additional gateway listeners that httproute can refer to.
  listenerset:
    enabled: false
    labels: {}
    annotations: null
    parentRef: {}
    listeners: []
  # OpenShift only.
  route:
    enabled: false
    labels: {}
    annotations: null
    activeService: true
    host: ""
    tls:
      termination: passthrough
  networkPolicy:
    enabled: false
    egress: []
    ingress:
      - from:
          - namespaceSelector: {}
        ports:
          - {port: 8200, protocol: TCP}
          - {port: 8201, protocol: TCP}

ui:
  enabled: false
  serviceType: ClusterIP
  serviceNodePort: null
  externalPort: 8200
  targetPort: api
  activeVaultPodOnly: false
  publishNotReadyAddresses: true
  externalTrafficPolicy: Cluster
  serviceIPFamilyPolicy: ""
  serviceIPFamilies: []
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  annotations: null

# For the Prometheus Operator.
serverTelemetry:
  serviceMonitor:
    enabled: false
    selectors: {}
    interval: 30s
    scrapeTimeout: 10s
    tlsConfig: {}
    # Without it, the generated configuration allows unauthenticated access to the metrics from within the cluster.
    authorization: {}
    metricRelabelings: []
  prometheusRules:
    enabled: false
    selectors: {}
    rules: []

# HashiCorp's agent injector (vault-k8s), which delivers secrets to annotated pods.
injector:
  # "-" enables it only if externalVaultAddr is set.
  enabled: "-"
  externalVaultAddr: ""
  replicas: 1
  port: 8080
  leaderElector:
    enabled: true
  metrics:
    enabled: false
  image:
    repository: hashicorp/vault-k8s
    tag: 1.7.0
    pullPolicy: IfNotPresent
  # Image of the injected agent. Defaults to the server image, whose agent accepts the same configuration.
  agentImage:
    repository: ""
    tag: ""
  agentDefaults:
    cpuLimit: 500m
    cpuRequest: 250m
    memLimit: 128Mi
    memRequest: 64Mi
    template: map
    templateConfig:
      exitOnRetryFailure: true
      staticSecretRenderInterval: ""
  authPath: auth/kubernetes
  logLevel: info
  logFormat: standard
  revokeOnShutdown: false
  webhook:
    failurePolicy: Ignore
    matchPolicy: Exact
    timeoutSeconds: 30
    namespaceSelector: {}
    objectSelector: null
    annotations: null
  certs:
    # If empty, the injector generates its own certificate.
    secretName: null
    caBundle: ""
    certName: tls.crt
    keyName: tls.key
  livenessProbe: {}
  readinessProbe: {}
  startupProbe: {}
  securityContext:
    pod: null
    container: null
  resources: {}
  extraEnvironmentVars: {}
  affinity: null
  topologySpreadConstraints: []
  tolerations: []
  nodeSelector: null
  priorityClassName: ""
  annotations: null
  extraLabels: {}
  hostNetwork: false
  service:
    annotations: null
  serviceAccount:
    annotations: null
  podDisruptionBudget: {}
  strategy: null

# HashiCorp's provider for the Secrets Store CSI driver, which has to be installed already.
csi:
  enabled: false
  image:
    repository: hashicorp/vault-csi-provider
    tag: 1.5.1
    pullPolicy: IfNotPresent
  # The sidecar agent through which the provider sends requests. Its repository defaults to the server image.
  agent:
    enabled: true
    image:
      repository: ""
      tag: ""
      pullPolicy: IfNotPresent
    logLevel: info
    logFormat: standard
    extraArgs: []
    resources: {}
    securityContext:
      container: null
  logLevel: info
  debug: false
  extraArgs: []
  hmacSecretName: ""
  hostNetwork: false
  priorityClassName: ""
  resources: {}
  volumes: []
  volumeMounts: []
  readinessProbe: {}
  livenessProbe: {}
  daemonSet:
    updateStrategy:
      type: RollingUpdate
      maxUnavailable: ""
    annotations: null
    extraLabels: {}
    providersDir: /etc/kubernetes/secrets-store-csi-providers
    securityContext:
      pod: null
      container: null
  pod:
    annotations: null
    extraLabels: {}
    affinity: null
    tolerations: []
    nodeSelector: null
  serviceAccount:
    annotations: null
    extraLabels: {}
