# How Prometheus reads a mesh: every node by itself, with an observer's API key or that node's admin token.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - meshnode.rules.yml

scrape_configs:
  - job_name: meshnode
    metrics_path: /metrics
    authorization:
      # The output of `meshnode apikey create prometheus --role observer`, which every node accepts.
      credentials_file: /etc/prometheus/meshnode.token
    static_configs:
      - targets: [node-a.example:7950, node-b.example:7950, node-c.example:7950]
