{{/*
The value `sites`, as JSON; empty unless it is enabled. The defaults are repeated here, because
`helm upgrade --reuse-values` does not add them to a release of an earlier chart.
*/}}
{{- define "pgregent.sites" -}}
{{- $defaults := dict "nodeLabel" "topology.kubernetes.io/zone" "clusterRole" true }}
{{- $sites := mergeOverwrite $defaults (.Values.sites | default dict) }}
{{- toJson ($sites.enabled | default false | ternary $sites dict) }}
{{- end }}

{{/* The effective synchronous_cross_site. */}}
{{- define "pgregent.crossSite" -}}
{{- $default := (include "pgregent.sites" . | fromJson) | empty | ternary "any" "prefer_remote" }}
{{- .Values.settings.synchronous_cross_site | default $default }}
{{- end }}

{{/*
The init container that writes the node's label to site.yml in the volume `site`, so that other
containers start without the API server. Takes (list $ COMPONENT).
*/}}
{{- define "pgregent.siteContainer" -}}
{{- $root := first . }}
{{- $isMember := eq (last .) "member" }}
{{- $label := (include "pgregent.sites" $root | fromJson).nodeLabel -}}
name: site
{{ include "pgregent.container" $root }}
command:
  {{- if $isMember }}
  # The agent reads one directory. Links, unlike copies, follow the ConfigMap's changes.
  - sh
  - -ec
  - for file in agent bootstrap schedule pod; do ln -sf /run/pgregent/files/$file.yml /site; done; exec "$@"
  - sh
  {{- end }}
  - pgregent
  - kubernetes
  - site
  - --node=$(NODE_NAME)
  - --label={{ $label }}
  {{- if eq $label "topology.kubernetes.io/zone" }}
  - --value=$(POD_ZONE)
  {{- end }}
  - /site/site.yml
env:
  - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
  {{- /* Kubernetes copies this label from the node to the pod, by default since 1.35. */}}
  {{- if eq $label "topology.kubernetes.io/zone" }}
  - {name: POD_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $label }}']"}}}
  {{- end }}
resources: {{ toJson ($isMember | ternary $root.Values $root.Values.gate).resources }}
volumeMounts:
  - {name: site, mountPath: /site}
  {{- if not $isMember }}
  - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}
  {{- end }}
{{- end }}
