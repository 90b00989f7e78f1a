scope: scope1
namespace: /space1/
name: name1
log:
  dir: /srv/path1
restapi:
  listen: 192.0.2.1:8008
  connect_address: 192.0.2.1:8008
etcd3:
  hosts: 192.0.2.1:2379,192.0.2.2:2379,192.0.2.3:2379
bootstrap:
  dcs:
    ttl: 10
    loop_wait: 10
    retry_timeout: 10
    maximum_lag_on_failover: 1048576
    postgresql:
      use_pg_rewind: true
      use_slots: false
      parameters:
        wal_level: 'replica'
        archive_mode: 'on'
        unix_socket_directories: '/srv/path2'
        archive_command: 'pgbackrest --stanza=main archive-push %p'
        unix_socket_directories: '/srv/path2'
        max_connections: "100"
        shared_buffers: "256MB"
        work_mem: "8MB"
        maintenance_work_mem: "16MB"
        password_encryption: "scram-sha-256"
      recovery_conf:
        recovery_target_timeline: latest
        restore_command: pgbackrest --stanza=test archive-get %f "%p"
  method: pgbackrest
  pgbackrest:
    command: /srv/tool3
    keep_existing_recovery_conf: False
    recovery_conf:
      recovery_target_timeline: latest
      restore_command: pgbackrest --stanza=main archive-get %f "%p"
  pg_hba:
  - host replication replicator 0.0.0.0/0 scram-sha-256
  - host all all 0.0.0.0/0 scram-sha-256
  users:
postgresql:
  create_replica_methods:
    - pgbackrest
  pgbackrest:
    command: pgbackrest --stanza=main restore --delta --link-all
    keep_data: True
    no_params: True
  listen: "*:5432"
  connect_address: host1:5432
  data_dir: /var/lib/pgsql/data/postgresql14
  bin_dir: /srv/path4
  pgpass: /srv/path5
  pg_hba:
  - local all all peer
  - host all all 127.0.0.1/32 scram-sha-256
  - host all all ::1/128 scram-sha-256
  - host replication replicator ::1/128 scram-sha-256
  - host replication replicator 0.0.0.0/0 scram-sha-256
  - host all all 0.0.0.0/0 scram-sha-256
  authentication:
    replication:
      username: replicator
      password: secret1
    superuser:
      username: postgres
      password: secret1
    rewind:
      username: rewind_user
      password: secret1
  parameters:
    wal_level: 'replica'
    archive_mode: 'on'
    unix_socket_directories: '/srv/path2'
    max_connections: "100"
    shared_buffers: "256MB"
    work_mem: "8MB"
    maintenance_work_mem: "16MB"
    password_encryption: "scram-sha-256"
    archive_mode: 'on'
    archive_command: 'pgbackrest --stanza=main archive-push %p'
    unix_socket_directories: '/srv/path2'
  recovery_conf:
    recovery_target_timeline: latest
    restore_command: /srv/tool6 --stanza=main archive-get %f "%p"
tags:
    nofailover: false
    noloadbalance: false
    clonefrom: false
    nosync: false
