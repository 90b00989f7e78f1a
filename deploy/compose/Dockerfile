# PostgreSQL 15 with pgregent's agent. BASE is postgres:15, or a plain Debian or Ubuntu image, on
# which PostgreSQL is then installed. The build context is the repository's root.
ARG BASE=postgres:15
FROM ${BASE}

RUN apt-get update -y && \
    if [ ! -x /usr/lib/postgresql/15/bin/postgres ]; then \
        mkdir -p /etc/postgresql-common && \
        echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf && \
        apt-get install -y --no-install-recommends postgresql-15; \
    fi && \
    apt-get install -y --no-install-recommends \
        netcat-openbsd python3-pip curl python3-venv iputils-ping pgbouncer && \
    rm -rf /var/lib/apt/lists/* && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/archive

ENV LANG=C.UTF-8 PATH="/opt/pgregent-venv/bin:$PATH"
COPY pyproject.toml README.md LICENSE /opt/pgregent/
COPY src /opt/pgregent/src
RUN python3 -m venv /opt/pgregent-venv && \
    /opt/pgregent-venv/bin/pip install --no-cache-dir '/opt/pgregent[zookeeper]'

USER postgres
