{{- define "pgregent.monitoringMetadata" -}}
{{- include "pgregent.metadata" (list . "" "member" .Values.monitoring) }}
{{- end }}
{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "pgregent.monitoringMetadata" . | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "pgregent.selector" (list . "member") | nindent 6 }}
  podMetricsEndpoints:
    - port: rest
      scheme: https
      interval: 15s
      tlsConfig:
        serverName: {{ .Release.Name }}-agents
        {{- $active := print .Release.Name "-active-client" }}
        {{- $exists := or (not (include "pgregent.online" .)) (lookup "v1" "Secret" .Release.Namespace $active) }}
        ca: {secret: {name: {{ or $exists .Values.tls.existingSecret | empty | ternary (include "pgregent.caSecret" .) $active }}, key: ca.crt}}
      # The alerts select this job, and tell clusters apart by their scope.
      relabelings:
        - {targetLabel: job, replacement: pgregent}
      metricRelabelings:
        - {targetLabel: scope, replacement: {{ print .Release.Namespace "/" .Release.Name | quote }}}
{{- end }}
{{- with .Values.monitoring.alerts }}
{{- $groups := (fromYaml .).groups }}
{{- if not $groups }}
{{- fail "monitoring.alerts: expected the content of a rule file; use --set-file monitoring.alerts=deploy/monitoring/alerts.yml" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "pgregent.monitoringMetadata" $ | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
