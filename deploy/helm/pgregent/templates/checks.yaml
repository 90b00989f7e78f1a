{{- /* Mistakes that values.schema.json cannot describe. `lookup` finds nothing in `helm template`. */}}
{{- $name := .Release.Name }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) }}
{{- fail (printf "release name: found %q, expected at most 40 letters, digits and '-', beginning with a letter" $name) }}
{{- end }}
{{- if not .Values.image.repository }}
{{- fail "image.repository: missing; build the image from deploy/compose/Dockerfile in pgregent's source, push it to your registry, and name it here" }}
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
{{- $labels := dict "commonLabels" .Values.commonLabels "podLabels" .Values.podLabels "service.labels" .Values.service.labels
  "gate.podLabels" .Values.gate.podLabels "jobs.podLabels" .Values.jobs.podLabels }}
{{- range $value, $given := $labels }}
{{- range $key, $_ := $given }}
{{- if or (eq $key "pgregent-cluster") (hasKey (include "pgregent.selector" (list $ "member") | fromYaml) $key) }}
{{- fail (printf "%s.%s: remove it; the chart selects its objects by this label" $value $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- $sites := include "pgregent.sites" . | fromJson }}
{{- $crossSite := include "pgregent.crossSite" . | lower }}
{{- $siteVariable := "" }}
{{- range .Values.extraEnv }}
{{- if has .name (list "PGREGENT_SITE" "PATRONI_SITE") }}
{{- $siteVariable = .name }}
{{- end }}
{{- end }}
{{- if $sites }}
{{- if $siteVariable }}
{{- fail (printf "extraEnv: remove %s; with sites.enabled, the site is the node's label" $siteVariable) }}
{{- end }}
{{- range $value := list "commonLabels" "podLabels" "gate.podLabels" }}
{{- if hasKey (get $labels $value | default dict) "topology.kubernetes.io/zone" }}
{{- fail (printf "%s.topology.kubernetes.io/zone: remove it; it would be taken for the node's zone" $value) }}
{{- end }}
{{- end }}
{{- if and (ne $crossSite "any") (has (.Values.settings.synchronous_mode | default "off" | toString | lower) (list "off" "false" "no")) }}
{{- fail (printf "settings.synchronous_mode: %s needs synchronous replication; set this to quorum, or settings.synchronous_cross_site to any" $crossSite) }}
{{- end }}
{{- if and (eq (int .Values.replicas) 1) (has $crossSite (list "prefer_remote" "remote_only" "balanced")) }}
{{- fail (printf "replicas: %s needs a member in a second site; add one, or set settings.synchronous_cross_site to any" $crossSite) }}
{{- end }}
{{- else if and (ne $crossSite "any") (not $siteVariable) }}
{{- fail "settings.synchronous_cross_site: the members would have no sites; set sites.enabled, or remove this key" }}
{{- end }}
{{- range .Values.extraVolumes }}
{{- if or (and $sites (eq .name "site")) (has .name (list "backup" "ca" "data" "files" "passwords" "pgbackrest" "pgregent-clients-ca" "pgregent-server" "shm" "sockets" "tls" "tmp")) }}
{{- fail (printf "extraVolumes: the chart has a volume %s of its own; choose another name" .name) }}
{{- end }}
{{- end }}
{{- range .Values.sidecars }}
{{- if has .name (list "certificate" "postgres" "renew-certificate" "site" "volumes") }}
{{- fail (printf "sidecars: the chart has a container %s of its own; choose another name" .name) }}
{{- end }}
{{- end }}
{{- if and .Values.tls.existingSecret .Values.tls.serverSecret }}
{{- fail "tls.serverSecret: PostgreSQL can present only one certificate; remove this value, or tls.existingSecret" }}
{{- end }}
{{- if regexMatch "^(postgres|replicator|public|none|template[01]|pg_.*)$" (toString .Values.application) }}
{{- fail (printf "application: PostgreSQL or the chart uses the name %s; choose another one" .Values.application) }}
{{- end }}
{{- $limits := .Values.resources.limits | default dict }}
{{- if and $limits.memory .Values.parameters.shared_buffers (not (keys $limits | join "," | contains "hugepages-")) }}
{{- $buffers := include "pgregent.bytes" (list .Values.parameters.shared_buffers 8192) | float64 }}
{{- /* The agent needs about 128 MB. */}}
{{- if gt (addf $buffers 134217728) (include "pgregent.bytes" (list $limits.memory 1) | float64) }}
{{- fail (printf "parameters.shared_buffers: with %v, a member would be killed at resources.limits.memory, which is %v; use about a quarter of that limit, or raise it" .Values.parameters.shared_buffers $limits.memory) }}
{{- end }}
{{- end }}
{{- $managed := list "ssl" "ssl_cert_file" "ssl_key_file" "unix_socket_directories" }}
{{- if include "pgregent.sendsCertificates" . }}
{{- $managed = append $managed "ssl_ca_file" }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $managed = append $managed "archive_command" }}
{{- end }}
{{- range $key, $_ := .Values.parameters }}
{{- if has (lower $key) $managed }}
{{- fail (printf "parameters.%s: remove it; the chart sets this parameter" $key) }}
{{- end }}
{{- end }}
{{- /* Earlier charts' defaults come with --reuse-values, and their logToStdout overrode these too. */}}
{{- $earlierLog := dict "log_directory" "../log" "log_filename" "postgresql-%a.log" }}
{{- range $key, $value := .Values.parameters }}
{{- if and (hasKey $earlierLog (lower $key)) (ne (toString $value) (get $earlierLog $key)) (not $.Values.logToStdout) }}
{{- fail (printf "parameters.%s: remove it; PostgreSQL logs to its container's output, which `kubectl logs` shows" $key) }}
{{- end }}
{{- end }}
{{- with .Values.backup }}
{{- if and .enabled (not .existingClaim) (eq (get .options "repo1-type" | default "posix") "posix") }}
{{- fail "backup: no repository; set backup.existingClaim, or repo1-type and its options in backup.options" }}
{{- end }}
{{- if and .restore.from (not .enabled) }}
{{- fail "backup.restore.from: needs the repository; set backup.enabled" }}
{{- end }}
{{- if has (toString .restore.from) (list (.stanza | default $name) (include "pgregent.stanza" $)) }}
{{- fail "backup.restore.from: this release could archive into the backups that it restores; give it another name or backup.stanza, or, if that cluster is lost, use backup.restore.follows instead" }}
{{- end }}
{{- if and .restore.follows (not .enabled) }}
{{- fail "backup.restore.follows: needs the repository; set backup.enabled" }}
{{- end }}
{{- range $type, $schedule := .schedules }}
{{- if and $schedule (eq (include "pgregent.scheduleFlaw" $schedule) "invalid") }}
{{- fail (printf "backup.schedules.%s: found %q, expected cron's minute, hour, day, month and weekday, as in 0 1 * * 0" $type $schedule) }}
{{- end }}
{{- end }}
{{- range $key, $_ := .options }}
{{- if regexMatch "-(cipher-pass|(s3|azure)-key|key-secret|s3-token|key-passphrase)$" $key }}
{{- fail (printf "backup.options.%s: it would be stored in a ConfigMap; move it to backup.existingSecret" $key) }}
{{- end }}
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
{{- fail (printf "the DCS has an earlier cluster %s, whose claims are missing; restore them, and only if its data is lost, delete that cluster with: kubectl delete configmap -n %s -l pgregent-cluster=%s" $name $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- else if not (or .Values.passwords.existingSecret (lookup "v1" "Secret" .Release.Namespace (print $name "-passwords"))) }}
{{- fail (printf "the volume %s has an earlier cluster, whose passwords are gone; restore the Secret %s-passwords, or set passwords.existingSecret" (first $claims) $name) }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $generated := dict "-passwords" "passwords" }}
{{- /* After tls.existingSecret, the update Job introduces a new CA. */}}
{{- if toJson .spec.template.spec.volumes | contains (printf `"%s-ca"` $name) }}
{{- $_ := set $generated "-ca" "tls" }}
{{- end }}
{{- range $suffix, $key := $generated }}
{{- if not (or (get $.Values $key).existingSecret (lookup "v1" "Secret" $.Release.Namespace (print $name $suffix))) }}
{{- fail (printf "the Secret %s%s is gone, and the members would reject a new one; restore it, or set %s.existingSecret" $name $suffix $key) }}
{{- end }}
{{- end }}
{{- /* Surplus pods stop at once. The others must have all commits, and be able to take over. */}}
{{- $members := .spec.replicas | default (dig "metadata" "annotations" "pgregent/replicas" 0 .) | int }}
{{- $surplus := sub $members $.Values.replicas }}
{{- if gt $surplus 1 }}
{{- fail (printf "replicas: remove one member at a time; set it to %d first" (sub $members 1)) }}
{{- end }}
{{- if and (lt (int $.Values.replicas) 3) (include "pgregent.isCreatedStrict" $) }}
{{- fail (printf "replicas: with %d, commits wait whenever a standby is down; set settings.synchronous_mode_strict to true to accept that, or to false to let the primary commit alone then" (int $.Values.replicas)) }}
{{- end }}
{{- range until (eq $surplus 1 | ternary (int $.Values.replicas) 0) }}
{{- $pod := printf "%s-%d" $name . }}
{{- $ready := false }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if not $ready }}
{{- fail (printf "replicas: %s is not ready, so no other member can be removed; repair it first" $pod) }}
{{- end }}
{{- end }}
{{- end }}
