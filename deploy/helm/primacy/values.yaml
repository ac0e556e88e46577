# deploy/manual/kubernetes.md shows these values at work.

image:
  repository: localhost/primacy
  # Empty: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# One pod for each site. The first site begins as the primary.
# sites, localSite, clusterName and redis.group cannot change after the installation.
# For one site in each Kubernetes cluster, give each site an `address`, and name the own one in localSite.
sites:
  - name: a
  - name: b
  - name: c
localSite: ""
# No two pods share a value of this node label. Use kubernetes.io/hostname in a cluster with one zone.
topologyKey: topology.kubernetes.io/zone
clusterDomain: cluster.local

# `name` and `profile` of [cluster], and `rejoin` of [node] in node.toml.
clusterName: prod
profile: lan
rejoin: automatic

# A Secret with redis.password and app.password. For tls.source secret it also has ca.crt, node-ID.crt and node-ID.key.
# Empty: the chart creates one, and keeps it through upgrades.
existingSecret: ""

tls:
  # secret, certManager or none
  source: secret
  # For certManager: an issuer that puts ca.crt into its Secrets.
  issuerRef: {}

# The servers that the chart runs.
redis:
  enabled: true
  image:
    repository: valkey/valkey
    tag: "9.1"
    pullPolicy: IfNotPresent
  group: features
  # `reads` and `stale_max` of its gates: strong, session or eventual. Empty: the default of the node.
  reads: ""
  staleMax: ""
  # `standby_commands` of its gates.
  standbyCommands: []
  # `on_missed_messages` of its gates: ignore or close. Empty: close in a new installation; an upgrade keeps what it finds.
  onMissedMessages: ""
  # `users` of the group: compare or copy. Empty: copy in a new installation; an upgrade keeps what it finds.
  users: ""
  # Keys of the group in groups.toml.
  settings: |
    durability = "site"
  # Lines of redis.conf.
  config: |
    appendonly yes
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# For servers, brokers and endpoints that the chart does not run: sections of groups.toml, and a gate for each.
groups: ""
# Each is {group, port}. A gate for Kafka also has brokerPorts, such as "9200-9215". One for Redis may have reads, staleMax,
# standbyCommands and onMissedMessages.
gates: []
# Further sections of node.toml, such as [kafka.default] or [[webhook]].
nodeToml: ""
# A Secret with the files that these name. It is mounted at /etc/primacy/extra.
extraSecret: ""

# Applications connect here.
service:
  type: ClusterIP
  port: 6379
  sentinelPort: 26379
  annotations: {}
# With localSite, the other sites connect here.
siteService:
  type: LoadBalancer
  annotations: {}

persistence:
  size: 8Gi
  # Empty: the default class.
  storageClassName: ""

# Both need the Prometheus operator.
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
