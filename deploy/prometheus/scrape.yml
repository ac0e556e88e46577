# Merge this into prometheus.yml: see deploy/manual/alerts.md.
rule_files:
  - /etc/prometheus/primacy/alerts.yml

scrape_configs:
  # One job for each cluster. The rules expect a name that begins with "primacy".
  - job_name: primacy
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/primacy/ca.pem
    authorization:
      type: Bearer
      credentials_file: /etc/prometheus/primacy/token
    static_configs:
      # The port `http` of every node, under an address that its certificate names.
      - targets: ["10.0.0.1:7103", "10.0.1.1:7103", "10.0.2.1:7103"]
