{{- $selector := include "pgregent.selector" (list . "gate") }}
{{- $sites := include "pgregent.sites" . | fromJson }}
{{- range $suffix, $port := dict "-rw" "read-write" "-ro" "read-only" }}
apiVersion: v1
kind: Service
metadata:
  {{- include "pgregent.metadata" (list $ $suffix "gate" $.Values.service) | nindent 2 }}
spec:
  type: {{ $.Values.service.type }}
  {{- if include "pgregent.limitsOutsiders" $ }}
  {{- /* Otherwise the policy would see a node's address instead of the client's. */}}
  externalTrafficPolicy: Local
  {{- if eq $.Values.service.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ include "pgregent.clientRanges" $ }}
  {{- end }}
  {{- end }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - {name: postgres, port: 5432, targetPort: {{ $port }}}
---
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "pgregent.metadata" (list . "-gate" "gate") | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "pgregent.metadata" (list . "-gate" "gate") | nindent 2 }}
spec:
  replicas: {{ if .Values.stopped }}0{{ else }}{{ int .Values.gate.replicas }}{{ end }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 100%}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{ include "pgregent.labels" (list . "gate" .Values.gate.podLabels) }}
      {{- with .Values.gate.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "pgregent.pod" . | nindent 6 }}
      {{- include "pgregent.placement" .Values.gate | nindent 6 }}
      automountServiceAccountToken: false
      topologySpreadConstraints:
        {{- range list .Values.antiAffinity.topologyKey $sites.nodeLabel | compact | uniq }}
        - topologyKey: {{ quote . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- $selector | nindent 14 }}
        {{- end }}
      {{- if $sites.localReads }}
      serviceAccountName: {{ .Release.Name }}-gate
      {{- /* Kubernetes fills in this older name. Unless it is set here, it stays when localReads ends. */}}
      serviceAccount: {{ .Release.Name }}-gate
      initContainers:
        - {{ include "pgregent.siteContainer" (list . "gate") | nindent 10 | trim }}
      {{- end }}
      containers:
        - name: gate
          {{- include "pgregent.container" . | nindent 10 }}
          command:
            - pgregent
            - kubernetes
            - gate
            - {{ quote .Release.Name }}
            {{- if hasKey .Values.agent "hold_timeout" }}
            - --hold-timeout={{ .Values.agent.hold_timeout }}
            {{- end }}
            {{- if $sites.localReads }}
            - --site-file=/site/site.yml
            {{- end }}
          ports:
            - {name: read-write, containerPort: 5432}
            - {name: read-only, containerPort: 5433}
            - {name: trust, containerPort: 8008}
            - {name: status, containerPort: 8009}
          # This port opens when an agent has answered, which may take as long as a restore.
          startupProbe:
            tcpSocket: {port: read-write}
            periodSeconds: 1
            failureThreshold: 86400
          # The kernel queues only two connections to this port, so it fails if the gate hangs.
          readinessProbe:
            tcpSocket: {port: trust}
            periodSeconds: 1
            failureThreshold: 3
          livenessProbe:
            tcpSocket: {port: trust}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 1
          # New connections arrive until every node has learned that the pod stops.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{ toJson .Values.gate.resources }}
          volumeMounts:
            - {name: credentials, mountPath: /etc/pgregent-client}
            {{- if $sites.localReads }}
            - {name: site, mountPath: /site, readOnly: true}
            {{- end }}
      volumes:
        - {{ include "pgregent.credentials" . | nindent 10 | trim }}
        {{- if $sites.localReads }}
        - {name: site, emptyDir: {}}
        # Only the init container gets a token.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- end }}
