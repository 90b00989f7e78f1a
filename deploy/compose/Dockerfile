# PostgreSQL 15 with pgregent's agent. BASE is postgres:15, or a plain Debian or Ubuntu image, on
# which PostgreSQL is then installed. The build context is the repository's root.
ARG BASE=postgres:15

# Builds the folder that the packages carry too. The system's Python only fetches ours.
FROM ${BASE} AS builder
RUN apt-get update -y && apt-get install -y --no-install-recommends ca-certificates python3
WORKDIR /source
COPY deploy/interpreter deploy/interpreter
RUN python3 deploy/interpreter/fetch.py /tools && /tools/bin/python -m ensurepip

# The libraries have their own layer, so that a change of the source does not install them again.
COPY requirements.lock ./
COPY deploy/lock.py deploy/
COPY deploy/packages/tree.py deploy/packages/
RUN /tools/bin/python -m deploy.packages.tree libraries /opt/pgregent

COPY . .
# The Helm chart's check of an image runs `python` in the pods.
RUN /tools/bin/python -m deploy.packages.tree program /opt/pgregent && \
    ln -sr /opt/pgregent/libexec/patroni* /opt/pgregent/bin && \
    ln -s python-pgregent /opt/pgregent/bin/python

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
        ca-certificates tzdata netcat-openbsd curl iputils-ping pgbouncer pgbackrest && \
    rm -rf /var/lib/apt/lists/* && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/archive

# Our commands of these names must not hide an installed Patroni.
RUN if command -v patroni || command -v patronictl; then \
        echo "BASE has Patroni: remove it first" >&2; exit 1; \
    fi
COPY --from=builder /opt/pgregent /opt/pgregent
ENV LANG=C.UTF-8 PATH="/opt/pgregent/bin:$PATH"

# postgres:15 sets SIGINT, which would stop a primary without a switchover.
STOPSIGNAL SIGTERM
USER postgres
