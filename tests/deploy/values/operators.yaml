tls: {source: certManager, issuerRef: {name: company, kind: ClusterIssuer}}
monitoring: {serviceMonitor: true, rules: true, labels: {release: prometheus}}
extraSecret: brokers
gates: [{group: events, port: 9100, brokerPorts: 9200-9203}]
