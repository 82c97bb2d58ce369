{{- if .Values.alertRules.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: bosingak
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml .Values.alertRules.labels | nindent 4 }}
spec:
  groups:
    {{- range $path, $_ := .Files.Glob "rules/*.yml" }}
    {{- ($.Files.Get $path | fromYaml).groups | required (print $path " has no rules") | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
