scope: scope1
namespace: /service/
name: name1
log:
  level: INFO
  format: '%(asctime)s %(levelname)s: %(message)s'
  dateformat: ''
  max_queue_size: 1000
  dir: /srv/path1
  file_num: 4
  file_size: 25000000
  loggers:
    patroni.postmaster: WARNING
    urllib3: DEBUG
restapi:
  listen: 0.0.0.0:8008
  connect_address: 192.0.2.1:8008
  authentication:
    username: role1
    password: secret1
etcd3:
  hosts: 192.0.2.1:2379,192.0.2.2:2379,192.0.2.3:2379
  protocol: https
  cacert: /srv/path2
  cert: /srv/path3
  key: /srv/path4
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    maximum_lag_on_failover: 1048576
    master_start_timeout: 300
    synchronous_mode: false
    synchronous_mode_strict: false
    check_timeline: false
    postgresql:
      use_pg_rewind: false
      use_slots: true
      parameters:
        password_encryption: scram-sha-256
        port: 5432
        track_commit_timestamp: off
        max_prepared_transactions: 0
      pg_hba:
        - host replication replicator 0.0.0.0/0 md5 None
        - local all all trust None
        - host all all 127.0.0.1/32 trust None
        - host all all localhost trust None
        - host all all 192.0.2.1/32 scram-sha-256
        - host all all 192.0.2.2/32 scram-sha-256
        - host all all 192.0.2.3/32 scram-sha-256
  initdb:
    - encoding: UTF8
    - data-checksums
  users:
    postgres:
      password: secret2
    replicator:
      password: secret3
      options:
        - replication
postgresql:
  use_unix_socket: true
  listen: 0.0.0.0:5432
  connect_address: 192.0.2.1:5432
  data_dir: /var/lib/postgresql/postgresql-16/main/pg1
  authentication:
    superuser:
      username: postgres
      password: secret2
    replication:
      username: replicator
      password: secret3
  create_replica_methods:
    - basebackup
  parameters:
    unix_socket_directories: /srv/path5
  pg_ctl_timeout: 60
watchdog:
  mode: automatic
  device: /dev/watchdog
  safety_margin: 5
tags:
    nofailover: false
    noloadbalance: false
    clonefrom: false
    nosync: false
