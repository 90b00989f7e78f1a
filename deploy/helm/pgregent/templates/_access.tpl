{{/*
What is closed, as JSON with the booleans `superuser`, `replication` and `network`. A role that is
closed needs a member's certificate, which a gate's client cannot have.

`helm upgrade --reuse-values` brings an earlier chart's defaults instead of this one's. They admit
the superuser, so closeProxies overrides that.
*/}}
{{- define "pgregent.closed" -}}
{{- $open := .Values.keepProxiesOpen | default false }}
{{- $admitsSuperuser := and (not .Values.closeProxies) (dig "admitSuperuser" $open .Values.service) }}
{{- dict
  "superuser" (not $admitsSuperuser)
  "replication" (not (dig "admitReplication" $open .Values.service))
  "network" (dig "enabled" (not $open) (.Values.networkPolicy | default dict))
  | toJson }}
{{- end }}

{{/* Not empty if the members show their certificates to PostgreSQL. */}}
{{- define "pgregent.sendsCertificates" -}}
{{- $closed := include "pgregent.closed" . | fromJson }}
{{- if or $closed.superuser $closed.replication }}true{{ end }}
{{- end }}

{{/* The lines of pg_hba.conf for the agents' roles, as JSON. They precede those of pgHba. */}}
{{- define "pgregent.ownHba" -}}
{{- $closed := include "pgregent.closed" . | fromJson }}
{{- $certificate := "scram-sha-256 clientcert=verify-ca" }}
{{- $lines := list "local all postgres peer" }}
{{- if $closed.superuser }}
{{- $lines = append $lines (print "hostssl all postgres all " $certificate) }}
{{- $lines = concat $lines (list "host all postgres all reject" "host replication postgres all reject") }}
{{- else }}
{{- $lines = append $lines "hostssl all postgres all scram-sha-256" }}
{{- end }}
{{- if $closed.replication }}
{{- range list "replication" "all" }}
{{- $lines = concat $lines (list (printf "hostssl %s replicator all %s" . $certificate) (printf "host %s replicator all reject" .)) }}
{{- end }}
{{- else }}
{{- $lines = append $lines "hostssl replication replicator all scram-sha-256" }}
{{- end }}
{{- toJson $lines }}
{{- end }}

{{/*
The refusal for a cluster that has been open, whose clients the chart cannot know. It is empty if the
values have an answer.
*/}}
{{- define "pgregent.question" -}}
{{- if not (or .Values.closeProxies .Values.keepProxiesOpen) }}
{{- $roles := eq (toString .Values.service.admitSuperuser) "false" | ternary "replicator" "postgres and replicator" -}}
closeProxies: this cluster is open: the chart lets every address reach its gates and members, and log in as {{ $roles }} with a password. Closing it could lock out clients, so choose. To close it, list the clients outside the namespace {{ .Release.Namespace }} in networkPolicy.clients, and set closeProxies=true. To leave it as it is, set keepProxiesOpen=true. See /manual/kubernetes#close-an-earlier-release
{{- end }}
{{- end }}

{{/* What the release remembers. Once it is "closed", the question is not asked. */}}
{{- define "pgregent.proxies" -}}
{{ .Values.keepProxiesOpen | default false | ternary "open" "closed" }}
{{- end }}

{{/* A list of namespaces, address ranges and peers as a NetworkPolicy's peers, as JSON. */}}
{{- define "pgregent.peers" -}}
{{- $peers := list }}
{{- range . }}
{{- if not (kindIs "string" .) }}
{{- $peers = append $peers . }}
{{- else if contains "/" . }}
{{- $peers = append $peers (dict "ipBlock" (dict "cidr" .)) }}
{{- else }}
{{- $peers = append $peers (dict "namespaceSelector" (dict "matchLabels" (dict "kubernetes.io/metadata.name" .))) }}
{{- end }}
{{- end }}
{{- toJson $peers }}
{{- end }}

{{- define "pgregent.clients" -}}
{{- include "pgregent.peers" (dig "clients" list (.Values.networkPolicy | default dict)) }}
{{- end }}

{{/* The address ranges among the clients, as JSON. */}}
{{- define "pgregent.clientRanges" -}}
{{- $ranges := list }}
{{- range include "pgregent.clients" . | fromJsonArray }}
{{- $ranges = dig "ipBlock" "cidr" "" . | append $ranges | compact }}
{{- end }}
{{- toJson $ranges }}
{{- end }}

{{/* Not empty if the Services take connections from outside Kubernetes, and the policy limits them. */}}
{{- define "pgregent.limitsOutsiders" -}}
{{- if and (ne .Values.service.type "ClusterIP") (include "pgregent.closed" . | fromJson).network }}true{{ end }}
{{- end }}

{{/*
Not empty if the update Job applies the NetworkPolicy. kubectl has no hooks, so a policy among the
manifests would close a cluster before anybody is asked.
*/}}
{{- define "pgregent.jobAppliesPolicy" -}}
{{- if not (or (include "pgregent.online" .) (include "pgregent.argoCd" .)) }}true{{ end }}
{{- end }}

{{/*
The NetworkPolicy; empty if there is none. Gates and members share it, so that a gate admits no
address that the members refuse. Kubelet's probes pass every policy.
*/}}
{{- define "pgregent.networkPolicy" -}}
{{- if (include "pgregent.closed" . | fromJson).network }}
{{- $allPods := list (dict "namespaceSelector" dict) }}
{{- $monitoring := dig "monitoring" $allPods (.Values.networkPolicy | default dict) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "pgregent.metadata" (list . "" "member") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ omit (include "pgregent.selector" (list . "member") | fromYaml) "app.kubernetes.io/component" | toJson }}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [gate, member]}
  policyTypes: [Ingress]
  ingress:
    - from: {{ prepend (include "pgregent.clients" . | fromJsonArray) (dict "podSelector" dict) | toJson }}
    {{- /* A rule without peers would admit everybody. */}}
    {{- if $monitoring }}
    - from: {{ include "pgregent.peers" $monitoring }}
      ports:
        - {protocol: TCP, port: 8008}
        - {protocol: TCP, port: 8009}
        {{- range .Values.sidecars }}
        {{- range .ports }}
        {{- if contains "metrics" (.name | default "") }}
        - {protocol: TCP, port: {{ int .containerPort }}}
        {{- end }}
        {{- end }}
        {{- end }}
    {{- end }}
{{- end }}
{{- end }}
