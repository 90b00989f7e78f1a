{{- define "pgregent.backupRules" -}}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [pods/exec], resourceNames: {{ include "pgregent.members" . }}, verbs: [create, get]}
{{- end }}
{{- if .Values.backup.enabled }}
{{- include "pgregent.account" (list . "backup" (include "pgregent.backupRules" .) dict) }}
{{- $schedules := deepCopy (.Values.backup.schedules | default dict) }}
{{- $due := list }}
{{- range $type, $schedule := omit $schedules "test" }}
{{- if $schedule }}
{{- $due = concat $due (list "--schedule" $type $schedule) }}
{{- $_ := set $schedules "late" "43 * * * *" }}
{{- end }}
{{- end }}
{{- range $type, $schedule := $schedules }}
{{- if $schedule }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "pgregent.metadata" (list $ (print "-backup-" $type) "backup") | nindent 2 }}
spec:
  schedule: {{ quote $schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{ include "pgregent.labels" (list $ "backup" dict) }}
    spec:
      backoffLimit: {{ has $type (list "late" "test") | ternary 0 2 }}
      template:
        metadata:
          labels: {{ include "pgregent.labels" (list $ "backup" $.Values.jobs.podLabels) }}
          annotations: {{ $.Values.jobs.podAnnotations | default dict | toJson }}
        spec:
          {{- include "pgregent.pod" $ | nindent 10 }}
          {{- include "pgregent.placement" $.Values.gate | nindent 10 }}
          serviceAccountName: {{ $.Release.Name }}-backup
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "pgregent.container" $ | nindent 14 }}
              command: [pgregent, kubernetes, backup, {{ quote $.Release.Name }}, --type={{ $type }}]
              {{- if eq $type "late" }}
              args: {{ toJson $due }}
              {{- end }}
              resources: {{ toJson $.Values.jobs.resources }}
              volumeMounts:
                - {name: credentials, mountPath: /etc/pgregent-client}
          volumes:
            - {{ include "pgregent.credentials" $ | nindent 14 | trim }}
{{- end }}
{{- end }}
{{- end }}
