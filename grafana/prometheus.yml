# Scrapes three nodes on this machine, whose admin ports are 7302, 7312 and 7322, and loads the rules.
#
# A target's labels `cluster` and `node` must match what the node reports. Prometheus puts only target labels on `up`.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - rules/*.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]

scrape_configs:
  - job_name: bosingak
    # Nodes report the same labels as their targets, so Prometheus must not rename them.
    honor_labels: true
    static_configs:
      - targets: ["127.0.0.1:7302"]
        labels: {cluster: bosingak, node: "1"}
      - targets: ["127.0.0.1:7312"]
        labels: {cluster: bosingak, node: "2"}
      - targets: ["127.0.0.1:7322"]
        labels: {cluster: bosingak, node: "3"}
  # One target for each gift executor, started with `--metrics 127.0.0.1:7303`. A target that is down raises no alert.
  - job_name: bosingak-executors
    static_configs:
      - targets: ["127.0.0.1:7303"]
        labels: {cluster: bosingak}
