{{/* The labels that select one component. Takes (list $ COMPONENT). */}}
{{- define "pgregent.selector" -}}
app.kubernetes.io/name: pgregent
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The metadata of an object. Takes (list $ SUFFIX COMPONENT). */}}
{{- define "pgregent.metadata" -}}
name: {{ print (first .).Release.Name (index . 1) | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "pgregent.selector" (list (first .) (last .)) | nindent 2 }}
{{- end }}

{{- define "pgregent.passwordsSecret" -}}
{{ .Values.passwords.existingSecret | default (print .Release.Name "-passwords") | quote }}
{{- end }}

{{- define "pgregent.caSecret" -}}
{{ .Values.tls.existingSecret | default (print .Release.Name "-ca") | quote }}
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

{{/* What all containers have in common. */}}
{{- define "pgregent.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The volume from which `pgregent kubernetes` reads its credentials. */}}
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
{{- end }}

{{/* A service account with a Role. Takes (list $ COMPONENT RULES). */}}
{{- define "pgregent.account" -}}
{{- $component := index . 1 }}
{{- $metadata := include "pgregent.metadata" (list (first .) (print "-" $component) $component) }}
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
  {{- last . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ quote $name }}, namespace: {{ (first .).Release.Namespace | quote }}}
{{- end }}

{{/* The names of the members' pods, as a JSON list. */}}
{{- define "pgregent.members" -}}
{{- $names := list }}
{{- range until (int .Values.replicas) }}
{{- $names = append $names (print $.Release.Name "-" .) }}
{{- end }}
{{- toJson $names }}
{{- end }}
