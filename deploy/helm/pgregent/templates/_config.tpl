{{/* The agents' file. A change replaces the members' pods. */}}
{{- define "pgregent.agentFile" -}}
{{- $tls := "/run/pgregent/tls" -}}
scope: {{ quote .Release.Name }}
kubernetes:
  namespace: {{ quote .Release.Namespace }}
restapi:
  listen: 0.0.0.0:8008
  certfile: {{ $tls }}/tls.crt
  keyfile: {{ $tls }}/tls.key
  cafile: {{ $tls }}/ca.crt
  authentication: {username: admin}
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /var/lib/postgresql/data/main
  {{- /*
  PostgreSQL has one certificate, which may be the user's, and may expire. So the members do not
  verify it. With channel binding, a server proves instead that it knows the role's password.
  */}}
  authentication:
    superuser: {username: postgres, sslmode: require, channel_binding: require}
    replication: {username: replicator, sslmode: require, channel_binding: require}
  parameters:
    ssl: "on"
    ssl_cert_file: {{ $tls }}/tls.crt
    ssl_key_file: {{ $tls }}/tls.key
    unix_socket_directories: /var/run/postgresql
pgregent:
  {{- range $key, $value := .Values.agent }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- /* Only the first three, so that adding a member replaces no pod. */}}
  peers:
    {{- range until (int (min 3 .Values.replicas)) }}
    {{ $.Release.Name }}-{{ . }}: {{ $.Release.Name }}-{{ . }}.{{ $.Release.Name }}-members:8008
    {{- end }}
{{- end }}

{{/*
What overrides the agents' file with paths that only some pods have. It is in each pod's annotation,
because a ConfigMap would also reach the pods that have not been replaced yet.
*/}}
{{- define "pgregent.podFile" -}}
{{- $tls := "/run/pgregent/tls" -}}
postgresql:
  parameters:
    ssl: "on"
    {{- if .Values.tls.serverSecret }}
    ssl_cert_file: /run/pgregent/server/tls.crt
    ssl_key_file: /run/pgregent/server/tls.key
    {{- else if .Values.tls.existingSecret }}
    ssl_cert_file: {{ $tls }}/server.crt
    {{- end }}
  {{- if include "pgregent.sendsCertificates" . }}
    ssl_ca_file: {{ $tls }}/ca.crt
  authentication:
    superuser: {sslcert: {{ $tls }}/tls.crt, sslkey: {{ $tls }}/tls.key}
    replication: {sslcert: {{ $tls }}/tls.crt, sslkey: {{ $tls }}/tls.key}
  {{- end }}
{{- end }}

{{/* The dynamic configuration, as JSON. */}}
{{- define "pgregent.dynamicConfig" -}}
{{- $stanza := include "pgregent.stanza" . }}
{{- $config := deepCopy .Values.settings }}
{{- $postgresql := $config.postgresql | default dict }}
{{- $parameters := dict }}
{{- range $name, $value := .Values.parameters }}
{{- $_ := set $parameters $name (kindIs "bool" $value | ternary ($value | empty | ternary "off" "on") $value) }}
{{- end }}
{{- /* The pods link this file to their container's output. */}}
{{- $log := dict "logging_collector" "on" "log_directory" "/tmp/postgresql-log" "log_filename" "postgresql.log" }}
{{- $parameters = mergeOverwrite $parameters $log (dict "log_rotation_age" "0" "log_rotation_size" "0") }}
{{- if .Values.backup.enabled }}
{{- $push := printf "pgbackrest --stanza=%s archive-push %%p" $stanza }}
{{- $parameters = merge $parameters (dict "archive_mode" "on" "archive_command" $push "archive_timeout" "60s") }}
{{- $get := printf `pgbackrest --stanza=%s archive-get %%f "%%p"` $stanza }}
{{- $_ := set $postgresql "recovery_conf" (dict "restore_command" $get) }}
{{- end }}
{{- if include "pgregent.sites" . | fromJson }}
{{- $_ := set $config "synchronous_cross_site" (include "pgregent.crossSite" .) }}
{{- end }}
{{- $_ := set $postgresql "parameters" $parameters }}
{{- $_ := set $postgresql "pg_hba" (concat (include "pgregent.ownHba" . | fromJsonArray) .Values.pgHba) }}
{{- toPrettyJson (set $config "postgresql" $postgresql) }}
{{- end }}

{{/* The installed release's bootstrap.dcs, as JSON. Only Helm can look it up. */}}
{{- define "pgregent.earlierBootstrap" -}}
{{- $files := lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-files") }}
{{- dig "data" "bootstrap.yml" "" $files | fromYaml | dig "bootstrap" "dcs" dict | toJson }}
{{- end }}

{{/*
Not empty if the cluster is created in strict mode, although the values do not say so. The update Job
never stores that, so an existing cluster keeps its mode.
*/}}
{{- define "pgregent.isCreatedStrict" -}}
{{- $earlier := include "pgregent.earlierBootstrap" . | fromJson }}
{{- $isAsynchronous := has (.Values.settings.synchronous_mode | toString | lower) (list "off" "false" "no") }}
{{- $excludesSites := include "pgregent.crossSite" . | lower | hasSuffix "_only" }}
{{- if hasKey .Values.settings "synchronous_mode_strict" }}
{{- else if $earlier }}
{{- if $earlier.strict_after_first_standby }}true{{ end }}
{{- else if and (ge (int .Values.replicas) 3) (not $isAsynchronous) (not $excludesSites) }}true
{{- end }}
{{- end }}

{{/* How a new cluster is created. A change replaces no pod. */}}
{{- define "pgregent.bootstrapFile" -}}
{{- $config := include "pgregent.dynamicConfig" . | fromJson }}
{{- if include "pgregent.isCreatedStrict" . }}
{{- $config = mergeOverwrite (dict "synchronous_mode_strict" true "strict_after_first_standby" true) $config }}
{{- end -}}
bootstrap:
  pg_buffercache: true
  dcs: {{ toPrettyJson $config | nindent 4 }}
  {{- if .Values.backup.restore.from }}
  method: pgbackrest
  pgbackrest:
    command: {{ include "pgregent.restoreCommand" . | quote }}
    no_params: true
    keep_existing_recovery_conf: true
  {{- end }}
{{- end }}
