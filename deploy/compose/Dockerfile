# PostgreSQL 15 with pgregent's agent. BASE is postgres:15, or a plain Debian or Ubuntu image, on
# which PostgreSQL is then installed. The build context is the repository's root.
ARG BASE=postgres:15
FROM ${BASE}

# The major versions to install unless BASE has them. A major upgrade needs the old and the new one.
# A new cluster gets the newest, and an existing one keeps its own.
ARG VERSIONS=15
RUN apt-get update -y && \
    for version in ${VERSIONS}; do \
        if [ ! -x /usr/lib/postgresql/$version/bin/postgres ]; then \
            mkdir -p /etc/postgresql-common && \
            echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf && \
            apt-get install -y --no-install-recommends postgresql-$version || exit 1; \
        fi; \
    done && \
    apt-get install -y --no-install-recommends \
        netcat-openbsd curl python3-venv iputils-ping pgbouncer pgbackrest && \
    rm -rf /var/lib/apt/lists/* && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/archive

ENV LANG=C.UTF-8 PATH="/opt/pgregent-venv/bin:$PATH"

# The dependencies have their own layer, so that a change of the source does not install them again.
COPY requirements.lock /opt/pgregent/
COPY deploy/lock.py /opt/pgregent/deploy/
RUN python3 -m venv /opt/pgregent-venv && \
    /opt/pgregent-venv/bin/python /opt/pgregent/deploy/lock.py install build --no-cache-dir && \
    /opt/pgregent-venv/bin/python /opt/pgregent/deploy/lock.py install runtime --no-cache-dir

COPY pyproject.toml LICENSE /opt/pgregent/
# The manual: src/pgregent/manual/files has links to these.
COPY README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md /opt/pgregent/
COPY docs /opt/pgregent/docs
COPY deploy/monitoring /opt/pgregent/deploy/monitoring
COPY deploy/helm/pgregent/values.yaml /opt/pgregent/deploy/helm/pgregent/
COPY src /opt/pgregent/src
# pip would skip a link whose file is missing. Patroni's command names must not hide an installed Patroni.
RUN ! find /opt/pgregent/src -xtype l | grep . && \
    pip install --no-cache-dir --no-deps --no-build-isolation /opt/pgregent && \
    for name in patroni patronictl; do \
        if command -v $name; then echo "BASE has $name: remove Patroni first" >&2; exit 1; fi; \
        printf '#!/bin/sh\nexec %s -P -m pgregent.cli.patroni_names.%s "$@"\n' \
            /opt/pgregent-venv/bin/python $name > /opt/pgregent-venv/bin/$name && \
        chmod 755 /opt/pgregent-venv/bin/$name; \
    done

# postgres:15 sets SIGINT, which would stop a primary without a switchover.
STOPSIGNAL SIGTERM
USER postgres
