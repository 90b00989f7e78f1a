{{- define "pgregent.updateRules" -}}
- {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote .Release.Name }}], verbs: [get]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [pods/eviction], resourceNames: {{ include "pgregent.members" . }}, verbs: [create]}
{{- if .Values.backup.enabled }}
- {apiGroups: [""], resources: [pods/exec], resourceNames: {{ include "pgregent.members" . }}, verbs: [create, get]}
{{- end }}
{{- end }}
{{- include "pgregent.account" (list . "update" (include "pgregent.updateRules" .)) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pgregent.metadata" (list . "-update" "update") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  ttlSecondsAfterFinished: 86400
  # A pod that is evicted starts again; one that has failed has said why.
  backoffLimit: 0
  podFailurePolicy:
    rules:
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
  template:
    metadata:
      labels:
        {{- include "pgregent.selector" (list . "update") | nindent 8 }}
      annotations:
        dynamic-config: {{ include "pgregent.dynamicConfig" . | quote }}
    spec:
      {{- include "pgregent.pod" . | nindent 6 }}
      {{- include "pgregent.placement" .Values.gate | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-update
      restartPolicy: Never
      # Process 1 ignores SIGTERM, and a later update's Job must not run beside this one.
      terminationGracePeriodSeconds: 1
      containers:
        - name: update
          {{- include "pgregent.container" . | nindent 10 }}
          command:
            - pgregent
            - kubernetes
            - update
            - {{ quote .Release.Name }}
            - --dynamic-config=/wanted/dynamic-config
            - --timeout={{ int .Values.jobs.timeout }}
            {{- if .Values.backup.enabled }}
            - --backups
            {{- end }}
          resources: {{ toJson .Values.jobs.resources }}
          volumeMounts:
            - {name: credentials, mountPath: /etc/pgregent-client}
            - {name: wanted, mountPath: /wanted}
      volumes:
        - {{ include "pgregent.credentials" . | nindent 10 | trim }}
        - name: wanted
          downwardAPI:
            items:
              - {path: dynamic-config, fieldRef: {fieldPath: "metadata.annotations['dynamic-config']"}}
