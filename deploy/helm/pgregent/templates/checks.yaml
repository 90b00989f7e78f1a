{{- /* Mistakes that values.schema.json cannot describe. `lookup` finds nothing in `helm template`. */}}
{{- $name := .Release.Name }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) }}
{{- fail (printf "release name: found %q, expected at most 40 letters, digits and '-', beginning with a letter" $name) }}
{{- end }}
{{- if not .Values.image.repository }}
{{- fail "image.repository: missing; build the image as docs/kubernetes.md says, and name it here" }}
{{- end }}
{{- range $key := list "pause" "standby_cluster" }}
{{- if hasKey $.Values.settings $key }}
{{- fail (printf "settings.%s: remove it; pgregent's commands set this key, and an upgrade must not undo that" $key) }}
{{- end }}
{{- end }}
{{- range $key, $instead := dict "parameters" "parameters" "pg_hba" "pgHba" }}
{{- if hasKey ($.Values.settings.postgresql | default dict) $key }}
{{- fail (printf "settings.postgresql.%s: move it to the value %s" $key $instead) }}
{{- end }}
{{- end }}
{{- $managed := list "ssl" "ssl_cert_file" "ssl_key_file" "unix_socket_directories" }}
{{- if .Values.backup.enabled }}
{{- $managed = append $managed "archive_command" }}
{{- end }}
{{- range $key, $_ := .Values.parameters }}
{{- if has (lower $key) $managed }}
{{- fail (printf "parameters.%s: remove it; the chart sets this parameter" $key) }}
{{- end }}
{{- end }}
{{- with .Values.backup }}
{{- if and .enabled (not .existingClaim) (eq (get .options "repo1-type" | default "posix") "posix") }}
{{- fail "backup: no repository; set backup.existingClaim, or repo1-type and its options in backup.options" }}
{{- end }}
{{- if and .restore.from (not .enabled) }}
{{- fail "backup.restore.from: needs the repository; set backup.enabled" }}
{{- end }}
{{- if and .restore.time (not .restore.from) }}
{{- fail "backup.restore.time: needs backup.restore.from, the release that took the backups" }}
{{- end }}
{{- end }}

{{- if .Release.IsInstall }}
{{- $claims := list }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name }}
{{- $claims = append $claims .metadata.name }}
{{- end }}
{{- end }}
{{- if not $claims }}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
{{- if eq (dig "metadata" "labels" "pgregent-cluster" "" .) $name }}
{{- fail (printf "the DCS has an earlier cluster %s, whose volumes are gone; restore their claims, or delete that cluster with: kubectl delete configmap -n %s -l pgregent-cluster=%s" $name $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- else if not (or .Values.passwords.existingSecret (lookup "v1" "Secret" .Release.Namespace (print $name "-passwords"))) }}
{{- fail (printf "the volume %s has an earlier cluster, whose passwords are gone; restore the Secret %s-passwords, or set passwords.existingSecret" (first $claims) $name) }}
{{- end }}
{{- end }}
