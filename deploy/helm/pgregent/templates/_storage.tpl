{{/*
The template of the members' claims, as JSON. Kubernetes cannot change it, so it keeps the size of
the installation. Each pod and the update Job enlarge the claims to storage.size.
*/}}
{{- define "pgregent.claimTemplate" -}}
{{- $size := .Values.storage.initialSize | default .Values.storage.size }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $size = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end }}
{{- $spec := dict "accessModes" (list "ReadWriteOnce") "resources" (dict "requests" (dict "storage" $size)) }}
{{- with .Values.storage.className }}
{{- $_ := set $spec "storageClassName" . }}
{{- end }}
{{- dict "apiVersion" "v1" "kind" "PersistentVolumeClaim" "metadata" (dict "name" "data") "spec" $spec | toJson }}
{{- end }}

{{/*
Not empty under Argo CD. It renders the chart without access to the cluster, but with the list of
the cluster's kinds, which `helm template` lacks.
*/}}
{{- define "pgregent.argoCd" -}}
{{- if and (not (include "pgregent.online" .)) (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") }}true{{ end }}
{{- end }}

{{/*
Not empty if the StatefulSet's manifest has no claim template, because the size in the existing one
is not known. The Job of prepare.yaml then creates the StatefulSet.
*/}}
{{- define "pgregent.omitsClaimTemplate" -}}
{{- if and (include "pgregent.argoCd" .) (not .Values.storage.initialSize) }}true{{ end }}
{{- end }}

{{/* The right to enlarge and to protect the claims, also those of removed members. */}}
{{- define "pgregent.claimRules" -}}
{{- $claims := list }}
{{- range until 7 }}
{{- $claims = append $claims (print "data-" $.Release.Name "-" .) }}
{{- end -}}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
- {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: {{ toJson $claims }}, verbs: [patch]}
{{- end }}

{{/* The names of the Secrets that the chart or its Job may have generated, as JSON. */}}
{{- define "pgregent.ownSecrets" -}}
{{- $names := list }}
{{- range list "passwords" "ca" "members-ca" "active-client" "active-passwords" "active-ca" }}
{{- $names = append $names (print $.Release.Name "-" .) }}
{{- end }}
{{- toJson $names }}
{{- end }}
