# The defaults of the chart 0.4.0, which a release still has if each of its upgrades had --reuse-values.
image:
  repository: localhost/primacy
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
sites:
  - name: a
  - name: b
  - name: c
localSite: ""
topologyKey: topology.kubernetes.io/zone
clusterDomain: cluster.local
clusterName: prod
profile: lan
rejoin: automatic
existingSecret: ""
tls:
  source: secret
  issuerRef: {}
redis:
  enabled: true
  image:
    repository: valkey/valkey
    tag: "9.1"
    pullPolicy: IfNotPresent
  group: features
  reads: ""
  staleMax: ""
  settings: |
    durability = "site"
  config: |
    appendonly yes
  resources:
    requests: {cpu: 100m, memory: 256Mi}
groups: ""
gates: []
nodeToml: ""
extraSecret: ""
service:
  type: ClusterIP
  port: 6379
  sentinelPort: 26379
  annotations: {}
siteService:
  type: LoadBalancer
  annotations: {}
persistence:
  size: 8Gi
  storageClassName: ""
monitoring:
  serviceMonitor: false
  rules: false
  labels: {}
resources:
  requests: {cpu: 100m, memory: 128Mi}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
