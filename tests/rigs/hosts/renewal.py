"""Changes passwords and the CA with the commands of docs/operations.md and docs/security.md."""

import time

from tests.rigs.hosts.demo import Applications, Demo, retry, type_lines
from tests.rigs.hosts.hosts import Host
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import until

CHANGE = "Change the hosts' files"
_PSQL = ". /etc/pgregent/env; psql -X"
_EXPIRE = """
cd pgregent-hosts
for file in */host.pem */etcd.pem; do
    openssl x509 -in $file -x509toreq -key $file -copy_extensions copy |
        openssl x509 -req -CA ca.crt -CAkey ca.key -days -1 -copy_extensions copy -out expired
    sed -i '/BEGIN CERTIFICATE/,$d' $file
    cat expired >> $file
    cp $file .generated/$file
done
rm expired
"""
_AS_IF_INSTALLED = """
for file in host.pem etcd.pem; do
    tee /etc/pgregent/$file /var/lib/pgregent/installed/$file < "$(hostname)/$file"
done
systemctl restart --no-block pgregent-etcd
"""


def _install(host: Host) -> None:
    host.sh(f"pgregent install --force {host.name}")


def _log_in_through_pgbouncer(host: Host) -> str:
    """Log in through PgBouncer. Its session for looking up users is ended first, so that PgBouncer
    itself has to log in again too."""
    console = "-h /var/run/postgresql -p 6432 -U pgbouncer pgbouncer"
    host.sh(f"runuser -u postgres -- psql -X {console} -c RECONNECT")
    app = "connect_timeout=5 port=6432 user=renewer password=secret dbname=postgres"
    return retry("PgBouncer logs in", lambda: host.sh(f"{_PSQL} '{app}' -c SELECT"))


def add_pgbouncer(demo: Demo) -> None:
    install = recipe("pgbouncer.md", "Set it up", "apt-get")
    demo.admin.sh(recipe("pgbouncer.md", "Set it up", "pgregent init"))
    demo.copy_folders()
    host = demo.hosts["db1"]
    host.sh("systemctl enable --now pgbouncer")
    demo.on_each(lambda one: type_lines(one, install, "y"))
    host.sh(f"{_PSQL} -c \"CREATE ROLE renewer LOGIN PASSWORD 'secret'\"")
    demo.admit("renewer")
    assert "SSL required" in host.sh(f"! ({_PSQL} 'port=6432 sslmode=disable' -c SELECT)")
    for name in demo.hosts:
        known = f"grep 'pooler {name}:6432 will be paused' /var/log/pgregent.log"
        retry("the primary knows the pooler", lambda known=known: demo.primary().sh(known))


def passwords_are_changed(demo: Demo, applications: Applications) -> None:
    """Change all four passwords, with a switchover while only one host has the new ones."""
    add_pgbouncer(demo)
    first, primary = demo.standby(), demo.primary()
    old = {name: demo.password(name) for name in ("superuser", "replication", "restapi", "key")}
    for name, password in old.items():
        demo.admin.sh(f"sed -i s/{password}/new-{name}/ pgregent-hosts/cluster.yml")
    demo.run(CHANGE, "pgregent init")
    _install(first)
    primary.sh(f"pgregent switchover --force --candidate {first.name}")
    applications.wait_served(time.monotonic())
    _log_in_through_pgbouncer(first)

    demo.run(CHANGE, "pgregent install")
    demo.follow("Change passwords")
    certificate = "sslcert=/etc/pgregent/host.pem sslkey=/etc/pgregent/host.pem"
    standby = f"host={first.address} user=pgregent_replicator replication=true {certificate}"
    log_in = f"psql '{standby}' -c 'SHOW port'"
    retry("the new password", lambda: first.sh(f"PGPASSWORD=new-replication {log_in}"))
    first.sh(f"! PGPASSWORD={old['replication']} {log_in}")
    _log_in_through_pgbouncer(primary)
    curl = f"curl -f --cacert /etc/pgregent/ca.crt -X POST https://{first.address}:8008/reload"
    first.sh(f"{curl} -u pgregent:new-restapi && ! {curl} -u pgregent:{old['restapi']}")
    first.sh("! grep -rqE 'new-(superuser|replication)|SCRAM-SHA-256[$]' /var/log/pgregent*")


def expired_certificates_are_renewed(demo: Demo, applications: Applications) -> None:
    """Renew the certificates after all of them have expired, and the connections to and between the
    DCS servers have ended."""
    primary, timeline = demo.primary(), demo.timeline()
    demo.admin.sh(_EXPIRE)
    demo.copy_folders()
    demo.on_each(lambda host: host.sh(_AS_IF_INSTALLED))
    until("no agent is trusted", lambda: not demo.leaders())
    applications.wait_served(time.monotonic())
    demo.admin.sh("pgregent init --renew")
    demo.copy_folders()
    for host in demo.hosts.values():
        _install(host)
    retry("etcd works", lambda: primary.sh(". /etc/pgregent/env; etcdctl endpoint health"))
    assert (demo.primary(), demo.timeline()) == (primary, timeline)


def use_own_ca(demo: Demo) -> None:
    """Change to an operator's own CA without keyUsage, which Python 3.13 and later require by
    default."""
    files = "-keyout pgregent-hosts/ca.key -out pgregent-hosts/ca.crt"
    demo.admin.sh(f"openssl req -x509 -newkey rsa:2048 -noenc -days 3650 -subj /CN=own {files}")
    for command in recipe("security.md", "Renew certificates").splitlines():
        demo.admin.sh(command)
        demo.copy_folders()
        for host in demo.hosts.values():
            _install(host)


def ca_is_replaced(demo: Demo, _: Applications) -> None:
    first, *others = recipe("security.md", "Renew certificates").splitlines()
    host = demo.primary()

    def init(command: str) -> None:
        demo.admin.sh(command)
        demo.copy_folders()

    init(f"{first} && {others[0]}")
    assert "would cut" in host.sh(f"! pgregent install --force {host.name}")
    for command in ("pgregent init --ca-step 1", *others):
        init(command)
        for one in demo.hosts.values():
            _install(one)
    assert host.sh("grep -c BEGIN /etc/pgregent/ca.crt").strip() == "1"
    connect = "openssl s_client -CAfile /etc/pgregent/ca.crt"
    ports = [f"{port} -cert /etc/pgregent/host.pem" for port in (2379, 2380)]
    ports += ["8008", "5432 -starttls postgres"]
    if "pgbouncer" in host.sh("cat /etc/pgregent/host.json"):
        ports.append("6432 -starttls postgres")
        _log_in_through_pgbouncer(host)
    for one in demo.hosts.values():
        host.sh(
            "\n".join(
                f"{connect} -verify_return_error -connect {one.address}:{port} </dev/null"
                for port in ports
            )
        )
