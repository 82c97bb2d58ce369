apiVersion: 1
providers:
  - name: bosingak
    folder: Bosingak
    type: file
    # Changes in the browser are not saved. Make them in grafana/generate.
    allowUiUpdates: false
    options:
      path: /var/lib/grafana/dashboards
