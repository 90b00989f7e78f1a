# See docs/kubernetes.md.

image:
  # Required: an image built from deploy/compose/Dockerfile.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
  # The ids of the user postgres in the image.
  uid: 999
  gid: 999

# PostgreSQL servers. With three, the cluster keeps a second copy of each commit while one is down.
replicas: 3

storage:
  # It can be raised later, if the class allows volume expansion.
  size: 10Gi
  # Default: the cluster's default class. It cannot be changed later.
  className: ""

# These three are the dynamic configuration. Each `helm upgrade` replaces it.
# Its keys as under bootstrap.dcs in docs/configuration.md:
settings:
  synchronous_mode: quorum
# PostgreSQL's parameters:
parameters:
  max_slot_wal_keep_size: 4GB
  # One file for each day of the week, in log/ on the member's volume.
  logging_collector: true
  log_directory: ../log
  log_filename: postgresql-%a.log
  log_truncate_on_rotation: true
  log_rotation_size: 0
# Lines of pg_hba.conf for applications. PostgreSQL sees a gate's address, not the client's.
pgHba:
  - hostssl all all all scram-sha-256

# Makes each member's site the zone of its node, spreads members and gates over the zones, and changes
# the default of settings.synchronous_cross_site to prefer_remote. See docs/sites.md.
sites:
  enabled: false
  # A pod reads this label once. On a node without it, the pod does not start.
  nodeLabel: topology.kubernetes.io/zone
  # true: a member rather stays Pending than makes the zones uneven. That includes a member whose
  # volume already is in such a zone, until you delete its claim.
  strictSpread: false
  # Each gate sends read-only sessions to the standbys in its own zone, if there are any. Run a gate
  # in each zone. The Service chooses among all gates, unless service.annotations ask for
  # Kubernetes' topology aware routing.
  localReads: false
  # Creates a ClusterRole that may get nodes, for the service account RELEASE-member, and with
  # localReads for RELEASE-gate. If false, grant that yourself. From Kubernetes 1.35 on, the default
  # nodeLabel needs no such right.
  clusterRole: true

# The section `pgregent` of the agents' file, such as suspect_after and hold_timeout.
agent: {}

# A change of these two Secrets takes effect with the next `helm upgrade`.
passwords:
  # A Secret with the keys superuser, replication, restapi and key. Default: generated once.
  existingSecret: ""

tls:
  # A Secret with the CA that issues the members' certificates: tls.crt, tls.key, and its root as
  # ca.crt. Default: generated once, valid for ten years.
  existingSecret: ""
  # More DNS names under which clients reach the cluster.
  dnsNames: []

clusterDomain: cluster.local

# For all objects of the chart but the claims, whose template is immutable. Pods get the labels too.
commonLabels: {}
commonAnnotations: {}

# The members' pods.
resources:
  # Set no CPU limit. The agent shares it with PostgreSQL, so many busy sessions delay its heartbeats:
  # the primary can then be suspended, or replaced. See docs/troubleshooting.md#a-cpu-limit-is-used-up.
  requests: {cpu: 250m, memory: 512Mi}
antiAffinity:
  # false: members may share a node if no other one has room.
  required: true
  topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# As in a pod's spec. The variables and mounts are for the container with the agent and PostgreSQL.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# For the members' service account, such as a cloud role for the backups.
serviceAccountAnnotations: {}
# A busy primary's last checkpoint can take minutes. After this time, its pod is killed.
terminationGracePeriodSeconds: 1800

# The entry point, behind the Services RELEASE-rw and RELEASE-ro.
gate:
  replicas: 2
  resources:
    requests: {cpu: 100m, memory: 96Mi}
  nodeSelector: {}
  tolerations: []
  podLabels: {}
  podAnnotations: {}
service:
  type: ClusterIP
  labels: {}
  annotations: {}

# The Jobs that update the members and take backups. They run where the gates may run.
jobs:
  # Seconds that one step of an update may take, such as cloning a new member.
  timeout: 3600
  resources:
    requests: {cpu: 50m, memory: 96Mi}
  podLabels: {}
  podAnnotations: {}

# WAL archive and base backups with pgBackRest. The stanza has the release's name.
backup:
  enabled: false
  # The repository is either a claim that all members can mount (ReadWriteMany), ...
  existingClaim: ""
  # ... or an object store, given by repo1-type and other options of pgBackRest's section [global].
  # They override the chart's compress-type (zst), process-max and archive-async.
  options:
    repo1-retention-full: 2
    start-fast: true
  # A Secret whose key secret.conf has a section [global] with options such as repo1-s3-key-secret.
  existingSecret: ""
  # A CronJob for each type of backup (full, diff, incr), and for `pgregent backup test` (test).
  # A further CronJob looks every hour for a missed backup, and takes it.
  schedules:
    full: 0 1 * * 0
    diff: 0 1 * * 1-6
  # Creates a new cluster from the repository. It has no effect on an existing cluster, for which
  # there is `pgregent restore`.
  restore:
    # The name of the release that took the backups.
    from: ""
    # As in "2026-12-18 16:52:00+00". Default: the end of the archive.
    time: ""

# Objects for the Prometheus Operator.
monitoring:
  podMonitor: false
  # Alerting rules: --set-file monitoring.alerts=deploy/monitoring/alerts.yml
  alerts: ""
  # The labels by which your Prometheus selects them.
  labels: {}
