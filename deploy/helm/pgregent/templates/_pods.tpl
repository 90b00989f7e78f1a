{{/* The labels that select one component. Takes (list $ COMPONENT). */}}
{{- define "pgregent.selector" -}}
app.kubernetes.io/name: pgregent
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/*
The metadata of an object. Takes (list $ SUFFIX COMPONENT), and optionally a dict with more `labels`
and `annotations`.
*/}}
{{- define "pgregent.metadata" -}}
{{- $root := first . }}
{{- $more := eq (len .) 4 | ternary (last .) dict -}}
name: {{ print $root.Release.Name (index . 1) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{ include "pgregent.labels" (list $root (index . 2) $more.labels) }}
{{- with merge dict ($more.annotations | default dict) ($root.Values.commonAnnotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The labels of an object or a pod, as JSON. Takes (list $ COMPONENT MORE). */}}
{{- define "pgregent.labels" -}}
{{- $selector := include "pgregent.selector" (slice . 0 2) | fromYaml }}
{{- merge $selector (last . | default dict) ((first .).Values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* Empty if the chart is rendered without a cluster, as by `helm template` and Argo CD. */}}
{{- define "pgregent.online" -}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/*
The end of a Job's name. A Job is immutable and runs once, and kubectl does not replace it as Helm
does with a hook. So without Helm, other values need another name.
*/}}
{{- define "pgregent.jobSuffix" -}}
{{- if not (include "pgregent.online" .) }}
{{- $members := include (print .Template.BasePath "/members.yaml") . }}
{{- $values := include "pgregent.sites" . | fromJson | empty | ternary (omit .Values "sites") .Values }}
{{- print "-" (list $values .Chart.Version $members | toJson | sha256sum | trunc 8) }}
{{- end }}
{{- end }}

{{- define "pgregent.passwordsSecret" -}}
{{ .Values.passwords.existingSecret | default (print .Release.Name "-passwords") | quote }}
{{- end }}

{{- define "pgregent.caSecret" -}}
{{ .Values.tls.existingSecret | default (print .Release.Name "-ca") | quote }}
{{- end }}

{{/* Empty without the value `application`. */}}
{{- define "pgregent.applicationSecret" -}}
{{- with .Values.application }}{{ $.Release.Name }}-user-{{ replace "_" "-" . }}{{ end }}
{{- end }}

{{/* The primary's name in the application's Secret, which its certificate must have. */}}
{{- define "pgregent.clientHost" -}}
{{- $own := empty .Values.tls.serverSecret | ternary list (.Values.tls.dnsNames | default list) }}
{{- append $own (print .Release.Name "-rw." .Release.Namespace ".svc") | first }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "pgregent.pod" -}}
{{- /* A Service's variables would look like settings to an agent. */ -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: {{ int .Values.image.uid }}
  runAsGroup: {{ int .Values.image.gid }}
  fsGroup: {{ int .Values.image.gid }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* Takes the values with nodeSelector and tolerations. */}}
{{- define "pgregent.placement" -}}
nodeSelector: {{ toJson .nodeSelector }}
tolerations: {{ toJson .tolerations }}
{{- end }}

{{- define "pgregent.tag" -}}
{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "pgregent.image" -}}
{{ .Values.image.repository }}:{{ include "pgregent.tag" . }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "pgregent.container" -}}
image: {{ include "pgregent.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/*
The volume from which `pgregent kubernetes` reads its credentials.

Pods use the Secrets RELEASE-active-*, which only the update Job writes, in stages. Their keys hide
those of the Secrets before them, which count only until the Job's first run.
*/}}
{{- define "pgregent.credentials" -}}
name: credentials
projected:
  defaultMode: 0440
  sources:
    - secret:
        name: {{ include "pgregent.caSecret" . }}
        items: [{key: ca.crt, path: ca.crt}]
    - secret:
        name: {{ include "pgregent.passwordsSecret" . }}
        items: [{key: key, path: key}]
    - secret: {name: {{ .Release.Name }}-active-client, optional: true}
{{- end }}

{{/* A service account with a Role. Takes (list $ COMPONENT RULES ANNOTATIONS). */}}
{{- define "pgregent.account" -}}
{{- $component := index . 1 }}
{{- $more := dict "annotations" (last .) }}
{{- $metadata := include "pgregent.metadata" (list (first .) (print "-" $component) $component $more) }}
{{- $name := print (first .).Release.Name "-" $component -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  {{- index . 2 | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ quote $name }}, namespace: {{ (first .).Release.Namespace | quote }}}
{{- end }}

{{/* The spec of a Job that runs once, up to its pod's containers. Takes (list $ COMPONENT ANNOTATIONS). */}}
{{- define "pgregent.job" -}}
{{- $root := first . -}}
ttlSecondsAfterFinished: 86400
# A pod that is evicted starts again; one that has failed has said why.
backoffLimit: 0
podFailurePolicy:
  rules:
    - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
template:
  metadata:
    labels: {{ include "pgregent.labels" (list $root (index . 1) $root.Values.jobs.podLabels) }}
    annotations: {{ merge (last .) ($root.Values.jobs.podAnnotations | default dict) | toJson }}
  spec:
    {{- include "pgregent.pod" $root | nindent 4 }}
    {{- include "pgregent.placement" $root.Values.gate | nindent 4 }}
    serviceAccountName: {{ $root.Release.Name }}-{{ index . 1 }}
    restartPolicy: Never
    # Process 1 ignores SIGTERM, and a later update's Job must not run beside this one.
    terminationGracePeriodSeconds: 1
{{- end }}

{{/* The names of the members' pods, as a JSON list. */}}
{{- define "pgregent.members" -}}
{{- $names := list }}
{{- range until (int .Values.replicas) }}
{{- $names = append $names (print $.Release.Name "-" .) }}
{{- end }}
{{- toJson $names }}
{{- end }}
