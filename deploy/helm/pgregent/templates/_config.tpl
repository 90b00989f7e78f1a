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
  authentication:
    superuser: {username: postgres, sslmode: verify-full, sslrootcert: {{ $tls }}/ca.crt}
    replication: {username: replicator, sslmode: verify-full, sslrootcert: {{ $tls }}/ca.crt}
  parameters:
    ssl: "on"
    ssl_cert_file: {{ $tls }}/tls.crt
    ssl_key_file: {{ $tls }}/tls.key
    unix_socket_directories: /var/run/postgresql
  {{- if .Values.backup.enabled }}
  recovery_conf:
    restore_command: pgbackrest --stanza={{ .Release.Name }} archive-get %f "%p"
  {{- end }}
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

{{/* The dynamic configuration, as JSON. */}}
{{- define "pgregent.dynamicConfig" -}}
{{- $parameters := dict }}
{{- range $name, $value := .Values.parameters }}
{{- $_ := set $parameters $name (kindIs "bool" $value | ternary ($value | empty | ternary "off" "on") $value) }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $push := printf "pgbackrest --stanza=%s archive-push %%p" .Release.Name }}
{{- $parameters = merge $parameters (dict "archive_mode" "on" "archive_command" $push "archive_timeout" "60s") }}
{{- end }}
{{- $hba := list "local all postgres peer" "hostssl all postgres all scram-sha-256" }}
{{- $hba = append $hba "hostssl replication replicator all scram-sha-256" }}
{{- $config := deepCopy .Values.settings }}
{{- if include "pgregent.sites" . | fromJson }}
{{- $_ := set $config "synchronous_cross_site" (include "pgregent.crossSite" .) }}
{{- end }}
{{- $postgresql := $config.postgresql | default dict }}
{{- $_ := set $postgresql "parameters" $parameters }}
{{- $_ := set $postgresql "pg_hba" (concat $hba .Values.pgHba) }}
{{- toPrettyJson (set $config "postgresql" $postgresql) }}
{{- end }}

{{/* How a new cluster is created. A change replaces no pod. */}}
{{- define "pgregent.bootstrapFile" -}}
bootstrap:
  dcs: {{ include "pgregent.dynamicConfig" . | nindent 4 }}
  {{- with .Values.backup.restore }}
  {{- if .from }}
  {{- $target := "" }}
  {{- if .time }}
  {{- $target = printf " --type=time '--target=%s' --target-action=promote" .time }}
  {{- end }}
  method: pgbackrest
  pgbackrest:
    command: {{ printf "pgbackrest --stanza=%s%s restore" .from $target | quote }}
    no_params: true
    keep_existing_recovery_conf: true
  {{- end }}
  {{- end }}
{{- end }}

{{- define "pgregent.pgbackrestFile" -}}
{{- $options := dict "log-level-file" "off" "spool-path" "/tmp/pgbackrest-spool" }}
{{- if .Values.backup.existingClaim }}
{{- $_ := set $options "repo1-path" "/backup" }}
{{- end }}
{{- range $name, $value := .Values.backup.options }}
{{- if kindIs "bool" $value }}
{{- $value = ternary "y" "n" $value }}
{{- end }}
{{- $_ := set $options $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end -}}
[global]
{{- range $name, $value := $options }}
{{ $name }}={{ $value }}
{{- end }}

[{{ .Release.Name }}]
pg1-path=/var/lib/postgresql/data/main
pg1-socket-path=/var/run/postgresql
{{- include "pgregent.pgbackrestDefaults" . }}
{{- end }}

{{/*
The defaults for a busy database, as in hosts/pgbackrest_defaults.py. They override [global], so each
is left out if the operator has set it: in backup.options or, unless `helm template` hides it, in the Secret.
*/}}
{{- define "pgregent.pgbackrestDefaults" -}}
{{- $own := keys (.Values.backup.options | default dict) }}
{{- with .Values.backup.existingSecret }}
{{- $text := dig "data" "secret.conf" "" (lookup "v1" "Secret" $.Release.Namespace .) | b64dec }}
{{- range splitList "\n" $text }}
{{- $own = splitList "=" . | first | trim | append $own }}
{{- end }}
{{- end }}
{{- $yieldsTo := dict "compress-type" (list "compress") "compress-level" (list "compress" "compress-type") }}
{{- $yieldsTo = merge $yieldsTo (dict "archive-async" (list "spool-path") "spool-path" (list "archive-async")) }}
{{- $push := dict "archive-async" "y" "spool-path" "/var/lib/postgresql/data/main.pgregent/spool" }}
{{- $push = merge $push (dict "compress-type" "zst" "compress-level" 1 "process-max" 4) }}
{{- $backup := dict "compress-type" "zst" "process-max" 2 }}
{{- range $command, $options := dict "archive-push" $push "backup" $backup "restore" (dict "process-max" 4) }}

[{{ $.Release.Name }}:{{ $command }}]
{{- range $name, $value := $options }}
{{- $isSet := has $name $own }}
{{- range get $yieldsTo $name | default list }}
{{- $isSet = or $isSet (has . $own) }}
{{- end }}
{{- if not $isSet }}
{{ $name }}={{ $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
