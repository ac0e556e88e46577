redis: {enabled: false}
tls: {source: none}
groups: |
  [[endpoint]]
  name = "model"
  member = [
    { name = "a", site = "a", address = "10.88.0.1:8001", priority = 100 },
    { name = "b", site = "b", address = "10.88.0.1:8002", priority = 50 },
  ]
gates: [{group: model, port: 8400}]
