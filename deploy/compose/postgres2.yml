scope: my_cluster
name: postgresql2
restapi:
  listen: pg-third:8008
  connect_address: pg-third:8008

zookeeper:
  hosts:
    - zoo:2181

# Only for a new cluster: `pgregent edit-config` changes these settings later.
bootstrap:
  dcs:
    synchronous_mode: true
    maximum_lag_on_failover: 10485760
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        wal_level: replica
        wal_keep_size: 128MB
        max_wal_senders: 10
        max_replication_slots: 10
        archive_mode: always
        archive_timeout: 1800s
        archive_command: pgregent wal-archive push --archive /var/lib/postgresql/archive %p

postgresql:
  listen: 0.0.0.0:5432
  connect_address: pg-third:5432
  data_dir: /var/lib/postgresql/data/postgresql2
  bin_dir: /usr/lib/postgresql/15/bin
  pg_hba:
    - host replication replicator 0.0.0.0/0 scram-sha-256
    - host all all 0.0.0.0/0 scram-sha-256
  authentication:
    # Change these passwords, or set PGREGENT_SUPERUSER_PASSWORD_FILE and
    # PGREGENT_REPLICATION_PASSWORD_FILE.
    replication:
      username: replicator
      password: rep-pass
    superuser:
      username: postgres
      password: postgres
