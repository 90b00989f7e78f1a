{{- if and .Values.closeProxies .Values.keepProxiesOpen }}
{{- fail "closeProxies: it contradicts keepProxiesOpen; set one of them to false" }}
{{- end }}
{{- if .Values.closeProxies }}
{{- /* Values that are reused from an earlier chart lack this key: see pgregent.closed. */}}
{{- $isChosen := and .Values.service.admitSuperuser (hasKey .Values "keepProxiesOpen") }}
{{- $closed := include "pgregent.closed" . | fromJson }}
{{- range $key, $isOpen := dict "service.admitSuperuser" $isChosen "service.admitReplication" (not $closed.replication) "networkPolicy.enabled" (not $closed.network) }}
{{- if $isOpen }}
{{- fail (printf "%s: it contradicts closeProxies; remove it. To close only a part, set keepProxiesOpen instead, and that part's value" $key) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Without `lookup`, a Job asks: see kubernetes/access.py. The Secret outlives the release. */}}
{{- with include "pgregent.question" . }}
{{- $files := (lookup "v1" "ConfigMap" $.Release.Namespace (print $.Release.Name "-files")).data }}
{{- $active := (lookup "v1" "Secret" $.Release.Namespace (print $.Release.Name "-active-passwords")).data }}
{{- if $files }}
{{- if ne (get $files "proxies") "closed" }}{{ fail . }}{{ end }}
{{- else if $active }}
{{- if ne (get $active "proxies" | b64dec) "closed" }}{{ fail . }}{{ end }}
{{- end }}
{{- end }}

{{- if and (include "pgregent.limitsOutsiders" .) (not (include "pgregent.clientRanges" . | fromJsonArray)) }}
{{- fail (printf "networkPolicy.clients: nobody outside Kubernetes could use a Service of the type %s; add the clients' address ranges, such as 192.0.2.0/24. To leave an earlier release as it is, set keepProxiesOpen=true" .Values.service.type) }}
{{- end }}

{{- if not (include "pgregent.jobAppliesPolicy" .) }}
{{ include "pgregent.networkPolicy" . }}
{{- end }}
