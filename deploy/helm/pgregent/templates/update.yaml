{{- define "pgregent.updateRules" -}}
{{- $name := .Release.Name }}
{{- $own := include "pgregent.ownSecrets" . | fromJsonArray }}
{{- with include "pgregent.applicationSecret" . }}
{{- $own = append $own . }}
{{- end }}
{{- $given := list .Values.passwords.existingSecret .Values.tls.existingSecret .Values.tls.serverSecret | compact }}
{{- include "pgregent.claimRules" . }}
{{- if not (include "pgregent.online" .) }}
- {apiGroups: [batch], resources: [jobs], verbs: [delete, list]}
{{- end }}
{{- if include "pgregent.jobAppliesPolicy" . }}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], resourceNames: [{{ quote $name }}], verbs: [create, delete, patch]}
{{- end }}
- {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [pods], resourceNames: {{ include "pgregent.members" . }}, verbs: [delete]}
- {apiGroups: [""], resources: [pods/eviction], resourceNames: {{ include "pgregent.members" . }}, verbs: [create]}
- {apiGroups: [""], resources: [pods/exec], resourceNames: {{ include "pgregent.members" . }}, verbs: [create, get]}
- {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson $own }}, verbs: [create, get, patch]}
{{- with $given }}
- {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson . }}, verbs: [get]}
{{- end }}
{{- end }}
{{- $suffix := include "pgregent.jobSuffix" . }}
{{- /* Argo CD would run a post-upgrade hook only when all pods are healthy, but this one repairs them. */}}
{{- $hook := dict
  "helm.sh/hook" "post-install,post-upgrade,post-rollback"
  "helm.sh/hook-delete-policy" "before-hook-creation"
  "helm.sh/hook-output-log-policy" "hook-failed"
  "argocd.argoproj.io/hook" "Sync"
  "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation" }}
{{- $claim := include "pgregent.claimTemplate" . | fromJson }}
{{- /* For a release whose Jobs have not recorded which keys they wrote. Only Helm can look it up. */}}
{{- $earlier := include "pgregent.earlierBootstrap" . | fromJson }}
{{- if $earlier.strict_after_first_standby }}
{{- $earlier = omit $earlier "synchronous_mode_strict" "strict_after_first_standby" }}
{{- end }}
{{- $chart := dict
  "passwords" (.Values.passwords.existingSecret | default "")
  "ca" (.Values.tls.existingSecret | default "")
  "server_certificate" (.Values.tls.serverSecret | default "")
  "size" .Values.storage.size
  "rendered_size" (include "pgregent.omitsClaimTemplate" . | empty | ternary $claim.spec.resources.requests.storage "")
  "stanza" (.Values.backup.stanza | default "")
  "default_stanza" (include "pgregent.stanza" .)
  "restore_follows" (.Values.backup.restore.follows | default false)
  "schedule_file" (include "pgregent.scheduleFile" .)
  "application" (.Values.application | default "")
  "application_secret" (include "pgregent.applicationSecret" .)
  "host" (include "pgregent.clientHost" .)
  "earlier_config" $earlier
  "labels" (.Values.commonLabels | default dict)
  "proxies" (include "pgregent.proxies" .)
  "question" (include "pgregent.online" . | empty | ternary (include "pgregent.question" .) "")
  "job_suffix" $suffix }}
{{- if include "pgregent.jobAppliesPolicy" . }}
{{- $_ := set $chart "network_policy" (include "pgregent.networkPolicy" . | fromYaml) }}
{{- end }}
{{- include "pgregent.account" (list . "update" (include "pgregent.updateRules" .) dict) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pgregent.metadata" (list . (print "-update" $suffix) "update" (dict "annotations" $hook)) | nindent 2 }}
spec:
  {{- /* The Job keeps another stanza if the cluster has archived there. */}}
  {{- $config := include "pgregent.dynamicConfig" . }}
  {{- $wanted := dict "dynamic-config" $config "values" (toJson $chart) }}
  {{- include "pgregent.job" (list . "update" $wanted) | nindent 2 }}
      {{- /* kubectl has no hooks, so the check can only come before the first eviction. */}}
      {{- if and (include "pgregent.checksImage" .) $suffix (not (include "pgregent.argoCd" .)) }}
      initContainers:
        - {{ include "pgregent.imageCheckContainer" . | nindent 10 | trim }}
      {{- end }}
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
            {{- /* An older Job would not ask, apply no policy, and lock out the standbys. */}}
            {{- $closed := include "pgregent.closed" . | fromJson }}
            {{- if or $closed.replication (and $closed.network $suffix) $chart.question }}
            - --needs-a-newer-image-than-0-7
            {{- end }}
            {{- if .Values.backup.enabled }}
            - --backups
            {{- end }}
          env: [{name: CHART_VALUES, value: /wanted/values}]
          resources: {{ toJson .Values.jobs.resources }}
          volumeMounts:
            - {name: wanted, mountPath: /wanted}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}
        - name: wanted
          downwardAPI:
            items:
              - {path: dynamic-config, fieldRef: {fieldPath: "metadata.annotations['dynamic-config']"}}
              - {path: values, fieldRef: {fieldPath: "metadata.annotations['values']"}}
