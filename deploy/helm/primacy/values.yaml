# deploy/manual/kubernetes.md shows these values at work.

# For the `condition` of a parent chart. This chart does not read it.
# A subchart that an upgrade switches on counts as a new installation. A second one needs an alias and a nameOverride.
enabled: true
# Neither can change after the installation.
nameOverride: ""
fullnameOverride: ""
# For every object but the volume claims.
commonLabels: {}

global:
  # Replaces `registry` of all images.
  imageRegistry: ""
  imagePullSecrets: []
image:
  # For a repository that names no registry but localhost.
  registry: ""
  repository: localhost/primacy
  # Empty: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# One pod for each entry. The first one begins as the primary. An upgrade may add and remove entries.
# localSite, clusterName and redis.group cannot change after the installation.
# For a release at each site, give each entry an `address`, and name the own one in localSite.
# With an IP address instead of a name, a node cannot recognise the process of its server. An entry may then also have:
#   arbiter: true   a node and no data, as beside two data centres
#   site: NAME      the site, for a second server in the data centre of that entry
# The refusal of an upgrade says when an entry needs one of these:
#   id: N           the number of its node, instead of its place in the list
#   generation: N   gives it a new node and a new member, as for a new address
sites:
  - name: a
  - name: b
  - name: c
localSite: ""
# `sites` before a change. Only a rendering without a cluster needs it.
previousSites: []
# No two pods share a value of this node label. Use kubernetes.io/hostname in a cluster with one zone.
# A Kubernetes node without the label takes any number of pods.
topologyKey: topology.kubernetes.io/zone
clusterDomain: cluster.local

# `name` and `profile` of [cluster], and `rejoin` of [node] in node.toml.
clusterName: prod
profile: lan
rejoin: automatic

# A Secret with redis.password and app.password. For tls.source secret it also has ca.crt, node-ID.crt and node-ID.key.
# With localSite it also has server.crt and server.key, unless tls.existingSecret or cert-manager has those.
# monitoring.serviceMonitor needs client-prometheus.crt and client-prometheus.key there.
# It may be a template. Empty: the chart creates one, and keeps it through upgrades.
existingSecret: ""
# Without a cluster, as in `helm template`, the chart refuses to generate Secrets. With true it prints new ones each time.
# A new installation with --no-hooks needs true as well.
renderSecret: false

auth:
  # Users of applications besides `default`: NAME: {permissions: "~shop:* +@all", passwordKey: NAME}
  aclUsers: {}
  # The Secret with their passwords. It may be a template.
  usersExistingSecret: ""

tls:
  # The certificates of the nodes: secret, certManager or none. With none, every program that reaches a node can command it.
  source: secret
  # For certManager: an issuer that puts ca.crt into its Secrets.
  issuerRef: {}
  # Applications must speak TLS, at the gates and the Sentinel port. With false they may, unless `servers` is none.
  enabled: false
  # With `enabled`, the gates ask for a certificate of the authority below.
  requireClientCertificate: false
  # TLS to and between the servers. mutual: only TLS, and only for clients with a certificate, such as the gates.
  # require: only TLS. none: no TLS. A running release changes to or from none by way of allow.
  # Empty: an upgrade keeps what the release has, and a new installation takes mutual, or none with `source: none`.
  servers: ""
  # The certificate of gates and servers, and its keys. Empty: the chart or cert-manager issues one.
  # To change the authority, first put both into ca.crt.
  existingSecret: ""
  serverPublicKey: server.crt
  serverKey: server.key
  caPublicKey: ca.crt
  # Further names and IP addresses for an issued one, such as that of a load balancer.
  extraHosts: []

# The servers that the chart runs.
redis:
  enabled: true
  image:
    registry: ""
    repository: valkey/valkey
    tag: "9.1"
    pullPolicy: IfNotPresent
  group: features
  # `reads` and `stale_max` of its gates: strong, session or eventual. Empty: the default of the node.
  reads: ""
  staleMax: ""
  # `standby_commands` of its gates.
  standbyCommands: []
  # `share_connections` of its gates: busy, never or always. Empty is busy.
  shareConnections: ""

  # If one of the next two is empty, a new installation takes its first word, and an upgrade keeps what the release has.
  # That holds also after you remove a value.
  # `helm template` assumes a new installation. With --is-upgrade it assumes none and direct, and none for tls.servers.
  # Its hook needs sh in this image.
  # auto, none, or a size such as 2gb. auto is nearly half of resources.limits.memory, if that is set.
  # An installation on existing claims derives none.
  maxmemory: ""
  # `entrance` of the group: gate or direct. Set direct if an application connects to port 6379 of a pod.
  entrance: ""

  # If one of the next seven is empty, it has its first word.
  # `durability` of the group: site, local or async.
  durability: ""
  # `users` of the group: copy or compare.
  users: ""
  # `rewind` of the group: yes repairs a former primary, no gives it a full copy.
  rewind: ""
  # The append-only file: yes or no.
  appendonly: ""
  # What the Sentinel port names as the primary: gate or server.
  sentinelPrimary: ""
  # `on_missed_messages` of its gates: close or ignore.
  onMissedMessages: ""
  # yes: a script starts the server again, so that the gate stays in the Service. no: Kubernetes does, and the image needs no sh.
  supervised: ""

  # Further keys of the group in groups.toml, and further lines of redis.conf, each as a text.
  # A line replaces only the default with its name. A value above replaces the line.
  settings:
  config:
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# The backup of redis.group: see deploy/manual/backup.md. A group in `groups` joins by backup_store = "default".
backup:
  # One of these two switches it on: s3://BUCKET/PREFIX, or a claim that all pods can mount.
  url: ""
  existingClaim: ""
  # A Secret with backup.key, and for S3 with s3.toml. It may be a template.
  existingSecret: ""
  retention: 7d
  # The time from one restore test to the next, or "off".
  test: 1d
  # With false the nodes delete nothing, and you run `primacy backup prune`.
  prune: true
  # With true the nodes only restore from the store, as in a rehearsal.
  readOnly: false
  # A second server in each pod, for restore tests and restores in place.
  scratch:
    args: []
    resources:
      requests: {cpu: 10m, memory: 32Mi}

# For servers, brokers and endpoints that the chart does not run: sections of groups.toml, and a gate for each.
groups: ""
# Each is {group, port}. A gate for Kafka also has brokerPorts, such as "9200-9215". One for a Redis Cluster is
# {cluster, port, shardPorts}. Both may have `announce`, the host that clients are told, such as that of a load balancer.
# One for Redis may have reads, staleMax, standbyCommands, shareConnections and onMissedMessages.
# With `tls: true` a gate for Redis or Kafka has the certificate of tls.enabled. `keys` has any other key of [[gate]].
gates: []
# Further keys of the sections that the chart writes into node.toml, such as {cluster: {leader_placement: manual}}.
# `gate` is for the gates of redis.group. A key replaces that of the chart.
nodeKeys: {}
# Further sections of node.toml, such as [kafka.default] or [[webhook]].
nodeToml: ""
# A Secret with the files that these name. It is mounted at /etc/primacy/extra.
extraSecret: ""

# Applications connect here.
service:
  type: ClusterIP
  port: 6379
  # With tls.enabled: TLS has this port, and `port` stays without it. 0: only TLS, at `port`.
  tlsPort: 0
  sentinelPort: 26379
  # With IPv6 or two families, the pods listen on both. They reach each other by the first, which cannot change.
  # Two families need the policy RequireDualStack.
  ipFamilies: []
  ipFamilyPolicy: ""
  # These two are for `port`.
  nodePort: 0
  appProtocol: ""
  annotations: {}
  labels: {}
  clusterIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
# With localSite, the other sites connect here.
siteService:
  type: LoadBalancer
  annotations: {}
  labels: {}
  clusterIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""

networkPolicy:
  # Empty: true if there is a rule in ingress or egress.
  enabled:
  # The peers that reach the gates and the Sentinel port. Empty, and without ingress: the pods of this namespace.
  clients: []
  # The peers that reach the metrics. Empty, and with monitoring.serviceMonitor: all pods.
  monitoring: []
  # With localSite: the other sites, as peers.
  sites: []
  # Further rules. With egress, the pods reach only that, each other and DNS.
  ingress: []
  egress: []
  labels: {}
  annotations: {}

persistence:
  # It may grow.
  size: 8Gi
  # The size at the installation. Only a rendering without a cluster needs it, once `size` has grown.
  # To give new claims the larger size, delete the StatefulSet with --cascade=orphan, and upgrade without this value.
  initialSize: ""
  # An image with kubectl, as {repository, tag}, for a hook that enlarges the claims. Empty: Helm prints the command.
  kubectlImage: {}
  # persistentVolumeClaimRetentionPolicy of the StatefulSet.
  retentionPolicy: {}
  # The rest cannot change after the installation. Empty: the default class.
  storageClassName: ""
  accessModes: [ReadWriteOnce]
  labels: {}
  annotations: {}

# Both need the Prometheus operator.
monitoring:
  serviceMonitor: false
  interval: 15s
  rules: false
  labels: {}

# The hooks that try the configuration before an installation or an upgrade. With extraVolumeMounts they run extraInitContainers too.
# Under Helm, a claim with ReadWriteOncePod is empty for them. They refuse a limit of memory that the data fills to
# more than 90%, and a maxmemory below the data unless keys are evicted. If the Service does not answer, both pass.
check:
  enabled: true
  # The Secrets, claims and ConfigMaps that these values name must exist before an upgrade.
  # Set false if a parent chart creates one in the same upgrade. Without a cluster, only Secrets are checked.
  references: true
  # An upgrade that replaces the pods waits a minute until every node and standby is there, and otherwise fails.
  # Set false for an upgrade that repairs one of them. Without a cluster, or without the budget's pod, nothing waits.
  whole: true

# Of the node. Also of init containers and hooks, unless those have their own.
resources:
  requests: {cpu: 100m, memory: 128Mi}
initResources: {}
# These hold also for the pod of the disruption budget.
hooks:
  resources: {}
  podLabels: {}
  podAnnotations: {}

# These hold for every pod, hooks included.
nodeSelector: {}
tolerations: []
# Besides the rule of topologyKey. Hooks take only nodeAffinity.
affinity: {}
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
dnsConfig: {}
podLabels: {}
serviceAccount:
  create: false
  # Empty: the name of the release with create, and otherwise the default account.
  name: ""
  automount: false
  annotations: {}
# On OpenShift, set the three ids to null or "". Node and server need the same user.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  runAsNonRoot: true
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# Of each container of the chart.
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}

# These hold for the pods of the sites.
podAnnotations: {}
workloadAnnotations: {}
topologySpreadConstraints: []
terminationGracePeriodSeconds: 120
# A further pod uses the budget up while any site lacks its node or its standby. With --wait, Helm waits for that pod too.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1
  # Empty is AlwaysAllow. With IfHealthyBudget, a drain that takes a site waits for ever for that further pod.
  unhealthyPodEvictionPolicy: ""
# The timings of the node's probes.
livenessProbe: {timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {periodSeconds: 1, failureThreshold: 3}
# They run before the server starts.
extraInitContainers: []
extraContainers: []
extraVolumes: []
# Both are for the node and the server. env is NAME: VALUE.
extraVolumeMounts: []
env: {}
