sites:
  - {name: east, address: primacy-site.east.svc.cluster.local}
  - {name: north, address: primacy-site.north.svc.cluster.local}
  - {name: west, address: primacy-site.west.svc.cluster.local}
localSite: east
existingSecret: sites
siteService: {type: ClusterIP}
extraVolumes: [{name: logs, persistentVolumeClaim: {claimName: logs}}]
extraVolumeMounts: [{name: logs, mountPath: /logs}]
