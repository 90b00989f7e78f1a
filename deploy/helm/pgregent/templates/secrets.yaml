{{- /*
These are generated once, and outlive the release like its volumes. Without `lookup`, each rendering
would have new random values, so the update Job generates them instead.
*/}}
{{- if include "pgregent.online" . }}
{{- $keep := dict "annotations" (dict "helm.sh/resource-policy" "keep") }}
{{- if not .Values.passwords.existingSecret }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-passwords")).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "pgregent.metadata" (list . "-passwords" "member" $keep) | nindent 2 }}
immutable: true
data:
  {{- range list "superuser" "replication" "restapi" "key" }}
  {{ . }}: {{ get $kept . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
{{- if not .Values.tls.existingSecret }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-ca")).data }}
{{- if not $data }}
{{- $ca := genCA (print "pgregent CA of " .Release.Name) 36500 }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "pgregent.metadata" (list . "-ca" "member" $keep) | nindent 2 }}
type: kubernetes.io/tls
immutable: true
data: {{ toJson $data }}
{{- end }}
{{- end }}
