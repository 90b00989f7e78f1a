{{- /*
Before Argo CD applies or prunes anything, this Job protects the existing claims and Secrets. It also
gives the StatefulSet the immutable fields that its manifest may omit: see _storage.tpl.
And it stops a sync that would close an open cluster unasked.
*/}}
{{- define "pgregent.prepareRules" -}}
- {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote .Release.Name }}], verbs: [create, get, patch]}
- {apiGroups: [""], resources: [secrets], resourceNames: {{ include "pgregent.ownSecrets" . }}, verbs: [get, patch]}
{{ include "pgregent.claimRules" . }}
{{- end }}
{{- /* A StatefulSet without pods. Argo CD adds the rest. */}}
{{- define "pgregent.emptyStatefulSet" -}}
{{- $selector := include "pgregent.selector" (list . "member") | fromYaml -}}
replicas: 0
serviceName: {{ .Release.Name }}-members
podManagementPolicy: Parallel
updateStrategy: {type: OnDelete}
selector: {matchLabels: {{ toJson $selector }}}
volumeClaimTemplates: [{{ include "pgregent.claimTemplate" . }}]
template:
  metadata: {labels: {{ toJson $selector }}}
  spec: {containers: [{name: postgres, image: none}]}
{{- end }}
{{- if include "pgregent.argoCd" . }}
{{- $hook := dict "argocd.argoproj.io/hook" "PreSync" "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation" }}
{{- $earlier := merge (dict "argocd.argoproj.io/sync-wave" "-1") $hook }}
{{- include "pgregent.account" (list . "prepare" (include "pgregent.prepareRules" .) $earlier) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pgregent.metadata" (list . "-prepare" "prepare" (dict "annotations" $hook)) | nindent 2 }}
spec:
  {{- include "pgregent.job" (list . "prepare" dict) | nindent 2 }}
      containers:
        - name: prepare
          {{- include "pgregent.container" . | nindent 10 }}
          command:
            - pgregent
            - kubernetes
            - prepare
            - {{ quote .Release.Name }}
            {{- with include "pgregent.question" . }}
            - {{ print "--question=" . | quote }}
            {{- end }}
            {{- if include "pgregent.omitsClaimTemplate" . }}
            - {{ include "pgregent.emptyStatefulSet" . | fromYaml | toJson | print "--stateful-set=" | quote }}
            {{- end }}
          resources: {{ toJson .Values.jobs.resources }}
{{- end }}
