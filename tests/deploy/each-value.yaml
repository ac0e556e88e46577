# For render.py. Each value below `each` must change what the chart renders with `given`.
cases:
  - given: {}
    each:
      nameOverride: store
      fullnameOverride: store
      commonLabels: {team: shop}
      global: {imageRegistry: images.example, imagePullSecrets: [all]}
      image: &image {registry: images.example, repository: other, tag: "1.2", pullPolicy: Never}
      imagePullSecrets: [{name: own}]
      sites: [{name: east}, {name: north}, {name: west}]
      previousSites: [{name: a}, {name: b}, {name: c}, {name: d}]
      topologyKey: kubernetes.io/hostname
      clusterDomain: cluster.example
      clusterName: stage
      profile: wan
      rejoin: manual
      existingSecret: other
      auth: {usersExistingSecret: "{{ .Release.Name }}-users"}
      tls: {source: none, servers: none}
      redis:
        image: *image
        group: shop
        reads: eventual
        staleMax: 2s
        standbyCommands: [bf.card]
        shareConnections: never
        durability: local
        appendonly: false
        maxmemory: 2000000000
        sentinelPrimary: server
        onMissedMessages: ignore
        users: compare
        entrance: direct
        rewind: false
        supervised: false
        settings: rto = "30s"
        config: loglevel verbose
        resources: &resources {requests: {cpu: 1, memory: 1Gi}}
      groups: "[[endpoint]]"
      gates: [{group: model, port: 8400}]
      nodeKeys: {cluster: {leader_placement: manual}}
      nodeToml: "[web]"
      extraSecret: brokers
      service:
        <<: &service
          type: NodePort
          annotations: {a: b}
          labels: {a: b}
          clusterIP: 10.96.0.9
          loadBalancerClass: inside
          loadBalancerSourceRanges: [10.0.0.0/8]
          externalTrafficPolicy: Local
        port: 7000
        sentinelPort: 7001
        ipFamilies: [IPv6]
        ipFamilyPolicy: PreferDualStack
        nodePort: 30000
        appProtocol: redis
      networkPolicy: {enabled: true, ingress: [{ports: [{port: 9121}]}], egress: [{ports: [{port: 443}]}]}
      persistence:
        size: 20Gi
        initialSize: 1Gi
        retentionPolicy: {whenDeleted: Delete}
        storageClassName: fast
        accessModes: [ReadWriteOncePod]
        labels: {a: b}
        annotations: {a: b}
      monitoring: {serviceMonitor: true, rules: true}
      check: {enabled: false, references: false}
      resources: *resources
      initResources: *resources
      hooks: {resources: *resources, podLabels: {a: b}, podAnnotations: {a: b}}
      nodeSelector: {pool: data}
      tolerations: [{operator: Exists}]
      affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: []}}
      priorityClassName: high
      runtimeClassName: sandboxed
      schedulerName: other
      dnsConfig: {options: [{name: ndots, value: "1"}]}
      podLabels: {a: b}
      serviceAccount: {create: true, name: own, automount: true}
      podSecurityContext:
        runAsUser: null
        runAsGroup: 0
        fsGroup: 2000
        runAsNonRoot: false
        fsGroupChangePolicy: Always
        seccompProfile: {type: Unconfined}
      securityContext: {readOnlyRootFilesystem: false, allowPrivilegeEscalation: true, capabilities: {drop: []}}
      podAnnotations: {a: b}
      workloadAnnotations: {a: b}
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: ScheduleAnyway}]
      terminationGracePeriodSeconds: 600
      podDisruptionBudget: {enabled: false, maxUnavailable: 0, unhealthyPodEvictionPolicy: IfHealthyBudget}
      livenessProbe: {timeoutSeconds: 9, failureThreshold: 9}
      readinessProbe: {periodSeconds: 9, failureThreshold: 9}
      extraInitContainers: [{name: modules, image: modules}]
      extraContainers: [{name: exporter, image: exporter}]
      extraVolumes: [{name: modules, emptyDir: {}}]
      extraVolumeMounts: [{name: modules, mountPath: /modules}]
      env: {PRIMACY_LOG: debug}

  - given:
      sites: [{name: a, address: a.example}, {name: b, address: "fd00::2"}, {name: c, address: 10.0.0.3}]
      localSite: a
      groups: "[[endpoint]]"
      auth: {usersExistingSecret: users}
      tls: {enabled: true, existingSecret: own}
      networkPolicy: {enabled: true, sites: [{ipBlock: {cidr: 10.0.0.0/8}}]}
      persistence: {initialSize: 1Gi}
      monitoring: {serviceMonitor: true}
      serviceAccount: {create: true}
    each:
      localSite: b
      auth: {aclUsers: {shop: {permissions: "~shop:* +@all"}}}
      tls:
        enabled: false
        requireClientCertificate: true
        servers: require
        existingSecret: other
        serverPublicKey: a
        serverKey: b
        caPublicKey: c
      redis: {enabled: false}
      service: {tlsPort: 6380}
      siteService: *service
      networkPolicy:
        clients: &peers [{ipBlock: {cidr: 10.1.0.0/16}}]
        monitoring: *peers
        sites: *peers
        labels: {a: b}
        annotations: {a: b}
      persistence: {kubectlImage: {repository: kubectl}}
      monitoring: {interval: 1m, labels: {a: b}}
      serviceAccount: {annotations: {a: b}}

  - given:
      tls: {enabled: true, source: certManager, issuerRef: {name: company}}
    each:
      tls: {issuerRef: {kind: ClusterIssuer}, extraHosts: [redis.example, "fd00::9"]}
  - given: {backup: {url: "s3://backups", existingSecret: backup}}
    each:
      backup:
        url: "s3://other"
        existingSecret: other
        retention: 30d
        test: "off"
        prune: false
        readOnly: true
        scratch: {args: [--databases, "32"], resources: {requests: {cpu: 20m, memory: 1Gi}}}
  - given: {backup: {existingClaim: shared, existingSecret: backup}}
    each: {backup: {existingClaim: other}}
