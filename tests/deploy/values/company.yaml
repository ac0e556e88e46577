commonLabels: {team: shop}
podLabels: {tier: data}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: data, operator: Exists}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]
serviceAccount: {create: true}
# As OpenShift assigns them.
podSecurityContext: {runAsUser: 1000680000, runAsGroup: 0, fsGroup: 1000680000}
resources: {limits: {memory: 1Gi}}
redis: {resources: {limits: {memory: 1Gi}}}
service: {ipFamilies: [IPv6]}
networkPolicy: {enabled: true}
persistence: {storageClassName: growing}
auth:
  usersExistingSecret: users
  aclUsers: {shop: {permissions: "~shop:* +@all"}}
extraVolumes: [{name: modules, emptyDir: {}}]
extraVolumeMounts: [{name: modules, mountPath: /modules}]
