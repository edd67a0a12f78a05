# Prometheus for the cluster of examples/docker-compose. Elsewhere: the same jobs, each
# daemon's --metrics-listen-address, and one value of "cluster" for each cluster.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: stolon-keeper
    static_configs:
      - targets: ["keeper1:8080", "keeper2:8080", "keeper3:8080"]
        labels: {cluster: main}
  # These names have an address for each container.
  - job_name: stolon-sentinel
    dns_sd_configs: [{names: [sentinel], type: A, port: 8080, refresh_interval: 10s}]
    relabel_configs: [{target_label: cluster, replacement: main}]
  - job_name: stolon-proxy
    dns_sd_configs: [{names: [proxy], type: A, port: 8080, refresh_interval: 10s}]
    relabel_configs: [{target_label: cluster, replacement: main}]
  - job_name: etcd
    static_configs:
      - targets: ["etcd1:2381", "etcd2:2381", "etcd3:2381"]
        labels: {cluster: main}
