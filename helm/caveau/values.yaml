# Image. Build it from the repository's Dockerfile and push it where the cluster can pull it.
image:
  repository: caveau
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Nodes of the cluster: 1, 3, 5 or 7. A cluster of three survives the failure of one node, and a cluster of five the
# failure of two. A higher number adds nodes to a running cluster. They join by themselves and are unsealed like the others.
replicas: 1

nameOverride: ""
fullnameOverride: ""

# TLS between clients and the server. Without it, others can read tokens and secrets on the network. Disable it only if a
# service mesh encrypts the traffic, and then also set allowClearText.
tls:
  enabled: true
  # A Secret of type kubernetes.io/tls, with tls.crt and tls.key, as `kubectl create secret tls` makes it. If empty,
  # the chart creates the Secret NAME-tls: a certificate for the names in the cluster, with its own CA in ca.crt.
  secretName: ""
  # Key of that Secret with the CA that `caveau` inside the pods, and nodes that join, trust. If empty, they trust
  # every certificate in the Secret: its ca.crt if it has one, and what is in tls.crt.
  caKey: ""
  # Name in the certificate, for `caveau` inside the pods and nodes that join; NAME.NAMESPACE.svc if empty.
  serverName: ""
  allowClearText: false

# How pods unseal after a start. Without a Secret, people unseal every pod with key shares.
seal:
  # A Secret with the key that unseals them, unseal.key (32 bytes in hex). With one replica a new server also initializes
  # itself: its first user is admin, with the password in admin.password of the same Secret.
  secretName: ""
  # Let the chart create this Secret, as NAME-keys. If null, a new installation does so if it also creates the
  # certificate, and an upgrade changes nothing.
  generate: null
  # If there are several pods, unsealed ones unseal those that start again.
  peer: false

# Where the server listens in its pod; "[::]:8200" in a cluster with IPv6 only.
listenAddress: 0.0.0.0:8200

# URL that clients are told; https://NAME.NAMESPACE.svc:8200 if empty.
apiAddr: ""

# What key shares authorize without a token: a list with "generate-root", "rekey", both or neither. If null, a new
# installation requires a token for both, and an upgrade of an older one leaves both open.
unauthenticatedAccess: null

# More of the server's configuration, in HCL: docs/configuration.md. Without effect if server.*.config replaces all of it.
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
  # Secret of the certificate that the ingress shows.
  tlsSecretName: ""
  # Tell the controller how to reach the server, such as
  # nginx.ingress.kubernetes.io/backend-protocol: HTTPS
  annotations: {}

# Of each node.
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
  # NAME of the release if empty.
  name: ""
  annotations: {}

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
terminationGracePeriodSeconds: 30

# The values of the official Vault chart. They mean the same here: docs/helm.md lists the exceptions. Where one is
# null or empty, its counterpart above applies.

global:
  enabled: true
  # Where to install everything; the namespace of the release if empty.
  namespace: ""
  imagePullSecrets: []
  # Whether clients use http. If null: tls.enabled decides, or the listener in server.*.config.
  tlsDisable: null
  # A server outside the cluster, for the injector and the CSI provider. The chart then installs no server.
  externalVaultAddr: ""
  openshift: false
  commonLabels: {}
  serverTelemetry:
    prometheusOperator: false

server:
  # "-": as global.enabled.
  enabled: "-"
  # Ignored if the repository is an image of Vault or OpenBao: then `image` applies.
  image:
    repository: ""
    tag: ""
    pullPolicy: ""

  # One node. `config` replaces the whole configuration that the chart would write.
  standalone:
    enabled: "-"
    config: ""
  # Several nodes. They use storage "raft" unless `config` names another store.
  ha:
    enabled: false
    replicas: 3
    apiAddr: null
    clusterAddr: null
    config: ""
    raft:
      enabled: false
      # Whether the name of a pod is the id of its node. If null, it is.
      setNodeId: null
      config: ""
    disruptionBudget:
      enabled: true
      # If null: 1.
      maxUnavailable: null
  # A server in memory that is ready at once, for trials.
  dev:
    enabled: false
    devRootToken: root

  dataStorage:
    enabled: true
    size: ""
    # If empty: /var/lib/caveau, or /vault/data with a configuration of your own.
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
  updateStrategyType: OnDelete
  # Note a hash of the configuration in the pods, which shows what still has to be restarted.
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
    # Each replaces what the chart would set.
    securityContext:
      pod: null
      container: null

  serviceAccount:
    create: null
    name: ""
    createSecret: false
    annotations: null
    extraLabels: {}
    # Let several nodes label their own pods with vault-active and others, by which services find them.
    serviceDiscovery:
      enabled: true
  # Let the server ask the API server about tokens, for logins from Kubernetes.
  authDelegator:
    enabled: true

  # The service NAME has every node. With several nodes, NAME-active has the active one, NAME-standby the others.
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
    # Whether NAME also has sealed nodes. If null: only with a configuration of your own.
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
  # More listeners for a gateway, to which httproute can refer.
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
    # Without it, the chart's configuration lets everybody in the cluster read the metrics.
    authorization: {}
    metricRelabelings: []
  prometheusRules:
    enabled: false
    selectors: {}
    rules: []

# HashiCorp's agent injector (vault-k8s), which gives secrets to pods with annotations.
injector:
  # "-": only if externalVaultAddr is set.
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
  # The agent in the pods. If empty: the image of the server, whose agent takes the same configuration.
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
    # If empty, the injector makes its own certificate.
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
  # The agent through which the provider asks. Without a repository: the image of the server.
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
