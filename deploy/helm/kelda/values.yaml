# docs/run/kubernetes.md explains how to install and update. values.schema.json refuses unknown keys.

# The name of all objects. Empty: the name of the release, with "-kelda" unless it contains "kelda".
fullnameOverride: ""

# Number of nodes; at most 9 until the cluster has formed. Drain and remove a node before you lower it.
replicas: 3

image:
  repository: kelda
  tag: local
  pullPolicy: IfNotPresent
# Such as [{name: registry}].
imagePullSecrets: []

# TLS, authentication and permissions. Without them, everyone who reaches a pod can read and write everything.
security:
  enabled: false
  # An existing secret with the files of `kelda init`. Empty: the name of the objects, with "-secrets".
  secret: ""
  # An existing secret whose tls.crt and tls.key replace those of `kelda init`, such as one of cert-manager.
  certificateSecret: ""
  # A running cluster first needs an update with `optional` and `report`.
  tls: required
  auth: enforce
  oidc:
    # Such as [https://login.example.com].
    issuers: []
    audience: kelda
    groupsClaim: groups
    # An existing config map whose entry ca.crt has the issuers' CA, if that is a private one.
    caConfigMap: ""
  # Accepts the tokens of service accounts.
  kubernetes:
    enabled: false
    audience: kelda

# Only without security: an existing secret whose entry `keys` has the gossip keys. Empty: the name of the objects, with "-gossip".
gossipSecret: ""

# Kafka's protocol on port 9092; see docs/use/kafka.md.
kafka:
  enabled: false
  # Lets clients create a topic by using it, as many connectors expect.
  autoCreate: false
  # Where clients reach a pod, as host:port; it may contain $(POD_NAME). Empty: the pod's name in the service NAME-nodes.
  advertisedAddress: ""

# Tiered storage; see docs/run/tiering.md.
tier:
  # Such as s3://bucket/prefix, gs://bucket/prefix or az://container/prefix.
  location: ""
  # An existing secret whose entries become variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  secret: ""
  # Instead of a bucket: an existing claim with the access mode ReadWriteMany.
  claim: ""

# An existing service account for the pods, such as one with a role for the tier's bucket.
serviceAccountName: ""

# Threads that serve connections, and as many that run partitions. Raise it with the CPU request.
workers: 2
# No CPU limit: throttling delays heartbeats, which causes elections. A node fits its budgets into the memory limit.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Kubernetes refuses to change these after the installation.
storage:
  size: 50Gi
  # Empty: the default storage class.
  className: ""

# OnDelete: deploy/update-pods replaces the pods. RollingUpdate: Kubernetes does, which can take a majority away; read
# "Rolling updates" in docs/run/kubernetes.md first.
updateStrategy: OnDelete
# An update stops the next pod after all pods have been ready for this long.
minReadySeconds: 30

clusterDomain: cluster.local
# More names by which HTTP clients call the nodes.
allowedHosts: []
# More flags of `kelda serve`, such as [--profiling].
extraArgs: []
# More variables, such as [{name: OTEL_EXPORTER_OTLP_ENDPOINT, value: "http://collector:4317"}].
extraEnv: []

# The id of the pods' user and group, which own the volumes.
userId: 10001
# Leaves the ids to the platform, which must also set fsGroup. The chart does so by itself where it finds OpenShift.
platformAssignsUser: false

# Turn it off only for trials: a machine with two pods takes a majority down with it.
onePodPerMachine: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "8080"

networkPolicy:
  enabled: true

# For the Prometheus Operator.
podMonitor:
  enabled: false
  # The labels by which your Prometheus selects its monitors.
  labels: {}
  # With security: an existing secret whose entry `token` may monitor. Empty: the name of the objects, with "-monitor".
  tokenSecret: ""
  # Empty: the ca.crt beside the certificate, and the name NAME.NAMESPACE.svc.
  tlsConfig: {}
