# Paths that begin with /manual are pages of the manual, which every member serves on port 8008.
# Its files are in the folder `docs` of pgregent's source. Begin with /manual/kubernetes.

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
  # A new image is refused if it lacks a major version or a library that the cluster uses, or has
  # another version of a collation. false: it is not checked.
  check: true
  # The tag of an image whose collations may differ. Rebuild the indexes that the check has named.
  acceptCollationsOf: ""

# PostgreSQL servers. With three, the cluster keeps a second copy of each commit while one is down.
replicas: 3
# true: stops all pods cleanly, and keeps the data. Other changes take effect at the next start.
stopped: false

# The name of an application's database and of its owner. The update Job creates both once, and the
# Secret RELEASE-user-NAME. It does so last, so no sidecar or other pod of the release may wait for it.
application: ""

storage:
  # Each claim gets at least this size. Raising it needs a class that allows volume expansion.
  size: 10Gi
  # The size at the installation. `kubectl apply` needs it once you have raised `size`.
  initialSize: ""
  # Default: the cluster's default class. It cannot be changed later.
  className: ""

# These three are the dynamic configuration. Each `helm upgrade` sets their keys, and keeps the
# other keys that `pgregent edit-config` has set.
# Its keys as under bootstrap.dcs in /manual/configuration:
settings:
  synchronous_mode: quorum
  # A cluster that is created with three replicas or more never commits without a standby. false
  # lets its primary commit alone. See /manual/kubernetes.
  # synchronous_mode_strict: false
  # Seconds for which a silent primary is tolerated; by default 6. See /manual/timeout. A change
  # takes effect with `helm upgrade`, and restarts nothing.
  # failover_timeout: 9
# PostgreSQL's parameters:
parameters:
  max_slot_wal_keep_size: 4GB
# Lines of pg_hba.conf for applications. Through a Service, PostgreSQL sees a gate's address, not the
# client's. So limit roles and databases here, and addresses in networkPolicy.clients.
pgHba:
  - hostssl all all all scram-sha-256

# Who may connect to the gates and the members, besides the pods of the release's namespace. An entry
# is a namespace's name, an address range such as 192.0.2.0/24, or a peer as in a NetworkPolicy.
networkPolicy:
  # false: the chart creates no policy.
  # enabled: true
  # These reach all ports.
  clients: []
  # These reach the agents, the gates' metrics, and the sidecars' ports with `metrics` in their names.
  # By default, all pods do.
  # monitoring: [prometheus]

# The upgrade of a release from a chart up to 0.7.0 needs one of these two.
# true: closes it like a new release. You can remove this value afterwards.
closeProxies: false
# true: leaves it open, by reversing the defaults of networkPolicy.enabled, service.admitSuperuser and
# service.admitReplication.
keepProxiesOpen: false

# Makes each member's site the zone of its node, spreads members and gates over the zones, and changes
# the default of settings.synchronous_cross_site to prefer_remote. See /manual/sites.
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

# The section `pgregent` of the agents' file, such as hold_timeout.
agent: {}

passwords:
  # A Secret with the keys superuser, replication, restapi and key. Default: generated once. A change
  # takes effect with the next `helm upgrade`.
  existingSecret: ""

# The certificate that clients get. By default it is from the generated CA in RELEASE-ca. A renewal of
# either Secret below takes effect by itself.
tls:
  # A Secret with a server certificate: tls.crt and tls.key.
  serverSecret: ""
  # Or a Secret with a CA that issues each pod's certificate: tls.crt, tls.key, and its root as ca.crt.
  existingSecret: ""
  # More DNS names under which clients reach the cluster. With serverSecret, the application's Secret
  # names the first one.
  dnsNames: []

clusterDomain: cluster.local

# For all objects of the chart but the claims, whose template is immutable. Pods get the labels too.
commonLabels: {}
commonAnnotations: {}

# The members' pods.
resources:
  # Set no CPU limit. The agent shares it with PostgreSQL, so many busy sessions delay its heartbeats:
  # the primary can then be suspended, or replaced. See /manual/troubleshooting#a-cpu-limit-is-used-up.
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
# More containers, such as an exporter. They can mount extraVolumes, and PostgreSQL's socket directory
# from the volume `sockets`. While one is not ready, an update waits.
sidecars: []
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
  # NodePort and LoadBalancer need the clients' address ranges in networkPolicy.clients.
  type: ClusterIP
  # By default only the members, and commands in their pods, can log in as postgres or replicator.
  # admitSuperuser: false
  # admitReplication: false
  labels: {}
  annotations: {}

# The chart's Jobs. They run where the gates may run.
jobs:
  # Seconds that one step of an update may take, such as cloning a new member.
  timeout: 3600
  resources:
    requests: {cpu: 50m, memory: 96Mi}
  podLabels: {}
  podAnnotations: {}

# WAL archive and base backups with pgBackRest.
backup:
  enabled: false
  # Default: NAMESPACE_RELEASE. A cluster that already archives under the release's name stays there.
  stanza: ""
  # The repository is either a claim that all members can mount (ReadWriteMany), ...
  existingClaim: ""
  # ... or an object store, given by repo1-type and other options of pgBackRest's section [global].
  # They override the chart's compress-type (zst), process-max and archive-async.
  options:
    repo1-retention-full: 2
    start-fast: true
  # A Secret whose key secret.conf has a section [global] with options such as repo1-s3-key-secret.
  existingSecret: ""
  # When the agents take each type of backup (full, diff, incr), and run `pgregent backup test` (test).
  # They retry a failed backup, and make up for a missed one. A test needs room for a second copy of
  # the data on a standby's volume; "" turns it off. Without the key `test`, Helm schedules it for
  # 0 4 * * 0, except in a cluster whose backups began with a chart up to 0.5.0. Under Argo CD and
  # with `helm template`, set it yourself.
  schedules:
    full: 0 1 * * 0
    diff: 0 1 * * 1-6
  restore:
    # true: the installation succeeds although the stanza is a lost cluster's, because `pgregent
    # restore --original-is-gone` follows. Remove it afterwards.
    follows: false
    # Creates a new cluster from this stanza, or from the backups of this namespace's release of this
    # name. It has no effect on an existing cluster, for which there is `pgregent restore`.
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
