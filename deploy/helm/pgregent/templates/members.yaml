{{- define "pgregent.memberRules" -}}
- {apiGroups: [""], resources: [configmaps], verbs: [create, delete, get, list, patch, watch]}
{{ include "pgregent.claimRules" . }}
{{- end }}
{{- /* A command that runs a function of certificates.sh. Takes (list $ FUNCTION). */}}
{{- define "pgregent.certificateCommand" -}}
- sh
- -c
- |
  {{- (first .).Files.Get "certificates.sh" | trim | replace "$" "$$" | nindent 2 }}
- sh
- {{ last . }}
{{- end }}
{{- $name := .Release.Name }}
{{- $tls := .Values.tls }}
{{- $selector := include "pgregent.selector" (list . "member") }}
{{- $backup := .Values.backup }}
{{- $sites := include "pgregent.sites" . | fromJson }}
{{- include "pgregent.account" (list . "member" (include "pgregent.memberRules" .) .Values.serviceAccountAnnotations) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pgregent.metadata" (list . "-files" "member") | nindent 2 }}
data:
  agent.yml: |
    {{- include "pgregent.agentFile" . | nindent 4 }}
  bootstrap.yml: |
    {{- include "pgregent.bootstrapFile" . | nindent 4 }}
  schedule.yml: {{ include "pgregent.scheduleFile" . | quote }}
  {{- with include "pgregent.defaultTestSchedule" . }}
  default-test-schedule: {{ quote . }}
  {{- end }}
  size: {{ quote .Values.storage.size }}
  proxies: {{ include "pgregent.proxies" . }}
  {{- /* Some values only reach the Jobs. Argo CD would not sync if nothing but a hook has changed. */}}
  checksum: {{ toJson .Values | sha256sum | quote }}
  {{- if $backup.enabled }}
  pgbackrest.conf: |
    {{- include "pgregent.pgbackrestFile" . | nindent 4 }}
  {{- end }}
---
# Gives each pod a DNS name.
apiVersion: v1
kind: Service
metadata:
  {{- include "pgregent.metadata" (list . "-members" "member") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
---
# Leads to any agent. The gates ask it for the members' addresses.
apiVersion: v1
kind: Service
metadata:
  {{- include "pgregent.metadata" (list . "-agents" "member") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - {name: rest, port: 8008}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "pgregent.metadata" (list . "" "member") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
{{- /* checks.yaml needs the number of members while the cluster is stopped. */}}
{{- $annotations := dict "pgregent/replicas" (toString (int .Values.replicas)) }}
{{- if include "pgregent.omitsClaimTemplate" . }}
{{- $_ := set $annotations "argocd.argoproj.io/sync-options" "Validate=false" }}
{{- end }}
metadata:
  {{- include "pgregent.metadata" (list . "" "member" (dict "annotations" $annotations)) | nindent 2 }}
spec:
  replicas: {{ if .Values.stopped }}0{{ else }}{{ int .Values.replicas }}{{ end }}
  serviceName: {{ $name }}-members
  # A member may need the others to get ready.
  podManagementPolicy: Parallel
  # The Job of update.yaml replaces outdated pods.
  updateStrategy: {type: OnDelete}
  {{- /* Without its selector, the manifest cannot create a StatefulSet that has no claims. */}}
  {{- if not (include "pgregent.omitsClaimTemplate" .) }}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  volumeClaimTemplates:
    - {{ include "pgregent.claimTemplate" . }}
  {{- end }}
  template:
    metadata:
      labels: {{ include "pgregent.labels" (list . "member" .Values.podLabels) }}
      annotations:
        kubectl.kubernetes.io/default-container: postgres
        pgregent/pod-file: {{ include "pgregent.podFile" . | quote }}
        checksum/agent: {{ include "pgregent.agentFile" . | sha256sum | quote }}
        {{- if $backup.enabled }}
        checksum/pgbackrest: {{ include "pgregent.pgbackrestFile" . | sha256sum | quote }}
        {{- end }}
        {{- range $key, $value := .Values.podAnnotations }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
    spec:
      {{- include "pgregent.pod" . | nindent 6 }}
      {{- include "pgregent.placement" .Values | nindent 6 }}
      serviceAccountName: {{ $name }}-member
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" .Values.antiAffinity.topologyKey "labelSelector" (dict "matchLabels" (fromYaml $selector)) }}
          {{- if .Values.antiAffinity.required }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $term }}}
          {{- end }}
      {{- with $sites }}
      topologySpreadConstraints:
        - topologyKey: {{ quote .nodeLabel }}
          maxSkew: 1
          whenUnsatisfiable: {{ if .strictSpread }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              {{- $selector | nindent 14 }}
      {{- end }}
      initContainers:
        {{- if $sites }}
        - {{ include "pgregent.siteContainer" (list . "member") | nindent 10 | trim }}
        {{- end }}
        - name: volumes
          {{- include "pgregent.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              # PostgreSQL logs to the container's output, which kubelet rotates.
              mkdir -p /tmp/postgresql-log
              for format in log csv json; do ln -sf /proc/1/fd/1 /tmp/postgresql-log/postgresql.$format; done
              # A new claim has the size of the installation. The pod must also start without the API server.
              pgregent kubernetes grow --size="$$(cat /files/size)" --member="$POD_NAME" {{ $name }} || true
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: files, mountPath: /files}
            - {name: tmp, mountPath: /tmp}
        - name: certificate
          {{- include "pgregent.container" . | nindent 10 }}
          command:
            {{- include "pgregent.certificateCommand" (list . "issue") | nindent 12 }}
          {{- $names := concat (list "localhost") .Values.tls.dnsNames }}
          {{- range list (print $name "-rw") (print $name "-ro") (print $name "-agents") (print "$(POD_NAME)." $name "-members") }}
          {{- $long := print . "." $.Release.Namespace }}
          {{- $names = concat $names (list . $long (print $long ".svc") (print $long ".svc." $.Values.clusterDomain)) }}
          {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - name: NAMES
              value: {{ print "IP:$(POD_IP),IP:127.0.0.1,IP:::1,DNS:" (join ",DNS:" $names) | quote }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: ca, mountPath: /ca}
            {{- if $tls.existingSecret }}
            - {name: pgregent-clients-ca, mountPath: /clients-ca}
            {{- end }}
            - {name: tls, mountPath: /run/pgregent/tls}
      containers:
        - name: postgres
          {{- include "pgregent.container" . | nindent 10 }}
          command: [pgregent, agent, /etc/pgregent]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PGREGENT_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PGREGENT_RESTAPI_CONNECT_ADDRESS, value: "$(POD_IP):8008"}
            - {name: PGREGENT_POSTGRESQL_CONNECT_ADDRESS, value: "$(POD_IP):5432"}
            - {name: PGREGENT_SUPERUSER_PASSWORD_FILE, value: /run/pgregent/passwords/superuser}
            - {name: PGREGENT_REPLICATION_PASSWORD_FILE, value: /run/pgregent/passwords/replication}
            - {name: PGREGENT_RESTAPI_PASSWORD_FILE, value: /run/pgregent/passwords/restapi}
            - {name: PGREGENT_KEY_FILE, value: /run/pgregent/passwords/key}
            # Process 1 keeps the end of PostgreSQL's log here, where the agent reads it.
            - {name: POSTGRESQL_LOG_COPY, value: /var/lib/postgresql/data/log/postgresql.log}
            # For commands that `kubectl exec` runs.
            - {name: PGREGENT_CONFIG_FILE, value: /etc/pgregent}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: postgres, containerPort: 5432}
            - {name: rest, containerPort: 8008}
          readinessProbe:
            httpGet: {path: /readiness, port: rest, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
          # A restart of the container also stops PostgreSQL, and a failover does not wait for it.
          livenessProbe:
            httpGet: {path: /liveness, port: rest, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
            terminationGracePeriodSeconds: 60
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            {{- if $sites }}
            - {name: site, mountPath: /etc/pgregent, readOnly: true}
            - {name: files, mountPath: /run/pgregent/files}
            {{- else }}
            - {name: files, mountPath: /etc/pgregent}
            {{- end }}
            - {name: passwords, mountPath: /run/pgregent/passwords}
            - {name: tls, mountPath: /run/pgregent/tls}
            {{- if $tls.serverSecret }}
            - {name: pgregent-server, mountPath: /run/pgregent/server}
            {{- end }}
            - {name: sockets, mountPath: /var/run/postgresql}
            - {name: shm, mountPath: /dev/shm}
            - {name: tmp, mountPath: /tmp}
            {{- if $backup.enabled }}
            - {name: pgbackrest, mountPath: /etc/pgbackrest}
            {{- if $backup.existingClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- if $tls.existingSecret }}
        - name: renew-certificate
          {{- include "pgregent.container" . | nindent 10 }}
          command:
            {{- include "pgregent.certificateCommand" (list . "renew") | nindent 12 }}
          resources: {{ toJson .Values.jobs.resources }}
          volumeMounts:
            - {name: pgregent-clients-ca, mountPath: /clients-ca}
            - {name: tls, mountPath: /run/pgregent/tls}
        {{- end }}
        {{- range .Values.sidecars }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        - name: files
          projected:
            sources:
              - configMap: {name: {{ $name }}-files}
              - downwardAPI:
                  items: [{path: pod.yml, fieldRef: {fieldPath: "metadata.annotations['pgregent/pod-file']"}}]
        {{- /* See pgregent.credentials for the Secrets RELEASE-active-*. */}}
        - name: passwords
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ include "pgregent.passwordsSecret" . }}}
              - secret:
                  name: {{ include "pgregent.caSecret" . }}
                  items: [{key: ca.crt, path: ca.crt}]
              - secret: {name: {{ $name }}-active-client, optional: true}
              - secret: {name: {{ $name }}-active-passwords, optional: true}
              - secret:
                  name: {{ $name }}-active-ca
                  optional: true
                  items: [{key: tls.crt, path: issuer.crt}]
        - name: ca
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ include "pgregent.caSecret" . }}}
              - secret: {name: {{ $name }}-active-client, optional: true}
              - secret: {name: {{ $name }}-active-ca, optional: true}
        {{- with $tls.existingSecret }}
        - {name: pgregent-clients-ca, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with $tls.serverSecret }}
        - {name: pgregent-server, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        - {name: tls, emptyDir: {medium: Memory}}
        - {name: sockets, emptyDir: {medium: Memory}}
        - {name: shm, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
        {{- if $sites }}
        - {name: site, emptyDir: {}}
        {{- end }}
        {{- if $backup.enabled }}
        - name: pgbackrest
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ $name }}-files
                  items: [{key: pgbackrest.conf, path: pgbackrest.conf}]
              {{- with $backup.existingSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: secret.conf, path: conf.d/secret.conf}]
              {{- end }}
        {{- with $backup.existingClaim }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- end }}
