"""Gives a Debian host RHEL's paths: its programs move to where PostgreSQL's RPMs put them."""

EVERY_HOST = """
rm -rf /var/lib/postgresql /usr/bin/pg_lsclusters /usr/lib/systemd/system/{postgresql@,pgbouncer}.*
"""
MEMBER = """
mkdir /usr/pgsql-15
mv /usr/lib/postgresql/15/bin /usr/pgsql-15
ln -s /usr/lib/postgresql/15/lib /usr/pgsql-15
ln -sf /usr/pgsql-15/bin/psql /usr/bin
mv /usr/sbin/pgbouncer /usr/bin
install -d -o postgres -g postgres -m 0700 /var/lib/pgsql /var/log/pgbackrest
usermod --home /var/lib/pgsql postgres
chown postgres: /backup
"""
WITNESS = "userdel postgres\n"
