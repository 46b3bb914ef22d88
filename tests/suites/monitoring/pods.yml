# For promtool: the alerts where targets come and go, as the pods of Kubernetes do.
rule_files: [../../../docs/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="gone", instance="old"}', values: 1x5 stale}
      - {series: 'tinykv_uptime_seconds{job="gone", instance="old"}', values: 1x5 stale}
      - {series: 'up{job="crashing", instance="old"}', values: 1x5 stale}
      - {series: 'tinykv_uptime_seconds{job="crashing", instance="old"}', values: 1x5 stale}
      - {series: 'up{job="crashing", instance="new"}', values: _x6 0x5}
      - {series: 'up{job="replaced", instance="old"}', values: 1x5 stale}
      - {series: 'tinykv_uptime_seconds{job="replaced", instance="old"}', values: 1x5 stale}
      - {series: 'up{job="replaced", instance="new"}', values: _x6 1x5}
      - {series: 'tinykv_uptime_seconds{job="replaced", instance="new"}', values: _x6 1x5}
      - {series: 'up{job="another program", instance="other"}', values: 0x11}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="TinyKVClusterDown", job="gone"}', value: 1}
          - {labels: '{alertname="TinyKVClusterDown", job="crashing"}', value: 1}
          - {labels: '{alertname="TinyKVNodeDown", job="crashing"}', value: 1}
  # The clock starts at 0, so these certificates expire in 29 and 31 days.
  - interval: 1m
    input_series:
      - {series: 'tinykv_tls_certificate_expiry_timestamp_seconds{certificate="server"}', values: 2505600x70}
      - {series: 'tinykv_tls_certificate_expiry_timestamp_seconds{certificate="ca"}', values: 2678400x70}
      - {series: 'tinykv_findings{subject="certificates"}', values: 1x70}
    promql_expr_test:
      - expr: count by (alertname, certificate) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="TinyKVCertificateExpires", certificate="server"}', value: 1}
