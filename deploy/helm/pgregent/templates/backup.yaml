{{- /*
The agents follow backup.schedules. These CronJobs are suspended, and serve `kubectl create job
--from`. Only one with Kubernetes' own form `@every` runs by itself.
*/}}
{{- if .Values.backup.enabled }}
{{- include "pgregent.account" (list . "backup" `- {apiGroups: [""], resources: [pods], verbs: [list]}` dict) }}
{{- range $type := list "full" "diff" "incr" "test" }}
{{- $schedule := get ($.Values.backup.schedules | default dict) $type | default "@yearly" }}
{{- $more := dict "annotations" (dict "argocd.argoproj.io/ignore-healthcheck" "true") }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "pgregent.metadata" (list $ (print "-backup-" $type) "backup" $more) | nindent 2 }}
spec:
  schedule: {{ quote $schedule }}
  suspend: {{ not (hasPrefix "@every" $schedule) }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{ include "pgregent.labels" (list $ "backup" dict) }}
    spec:
      backoffLimit: 0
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
              resources: {{ toJson $.Values.jobs.resources }}
              volumeMounts:
                - {name: credentials, mountPath: /etc/pgregent-client}
          volumes:
            - {{ include "pgregent.credentials" $ | nindent 14 | trim }}
{{- end }}
{{- end }}
