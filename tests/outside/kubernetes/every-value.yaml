# Values of the chart that differ from its defaults.
fullnameOverride: queue
replicas: 5
image: {repository: example/kelda, tag: 20260101, pullPolicy: Always}
imagePullSecrets: [{name: registry}]
gossipSecret: keys
tier: {location: "s3://history/prod", secret: bucket-keys}
serviceAccountName: uploader
workers: 4
resources: {limits: {memory: 8Gi}}
storage: {size: 1Ti, className: fast}
clusterDomain: example.test
allowedHosts: [queue.example.test]
extraArgs: [--profiling]
extraEnv: [{name: KELDA_LOG_LEVEL, value: debug}]
onePodPerMachine: false
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
podLabels: {team: billing}
podAnnotations: {owner: platform}
networkPolicy: {enabled: false}
