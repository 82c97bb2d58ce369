{{- /*
Fails if `nodes` differs from the Secret. Otherwise an upgrade that omits the value would stop members of a larger
cluster, all at once. `helm template` cannot see the Secret, and skips this check.
*/}}
{{- define "bosingak.checkNodes" }}
  {{- with (lookup "v1" "Secret" .Release.Namespace "bosingak").data }}
    {{- $count := 0 }}
    {{- range keys . }}
      {{- if regexMatch `^bosingak-\d+\.toml$` . }}{{ $count = add1 $count }}{{ end }}
    {{- end }}
    {{- if ne $count (int $.Values.nodes) }}
      {{- fail (printf "nodes: expected %d, as in the Secret bosingak, got %v" $count $.Values.nodes) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The text of an option in a variable. Kubernetes expands $(NAME) there, and Go prints a million as 1e+06. */}}
{{- define "bosingak.optionText" }}
  {{- if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ join "," . | replace "$" "$$" }}{{ end }}
{{- end }}
