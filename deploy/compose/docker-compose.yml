# Two members, ZooKeeper and HAProxy. See ../../docs/compose.md.
#   docker-compose up -d --build
# If you can pull only debian:bookworm-slim, add -f docker-compose.yml -f docker-compose.debian.yml.

services:
  pg-master:
    build: &build
      context: ../..
      dockerfile: deploy/compose/Dockerfile
    image: localhost/postgres:pgregent
    container_name: pg-master
    restart: always
    stop_grace_period: 30m
    hostname: pg-master
    environment: &environment
      POSTGRES_USER: postgres
      POSTGRES_PASSWORD: postgres
      PGDATA: /var/lib/postgresql/data/pgdata
    ports:
      - 5433:5432
      - 127.0.0.1:8008:8008
    volumes:
      - pg-master:/var/lib/postgresql/data
      - wal-archive:/var/lib/postgresql/archive
      - ./postgres0.yml:/postgres0.yml:ro
    command: pgregent agent /postgres0.yml
    healthcheck: &node-health
      test: ["CMD-SHELL", "curl -fsS -o /dev/null http://$$HOSTNAME:8008/health"]
      interval: 5s
      timeout: 3s
      retries: 3
      start_period: 60s

  pg-slave:
    build: *build
    image: localhost/postgres:pgregent
    container_name: pg-slave
    restart: always
    stop_grace_period: 30m
    hostname: pg-slave
    environment: *environment
    ports:
      - 5434:5432
      - 127.0.0.1:8009:8008
    volumes:
      - pg-slave:/var/lib/postgresql/data
      - wal-archive:/var/lib/postgresql/archive
      - ./postgres1.yml:/postgres1.yml:ro
    command: pgregent agent /postgres1.yml
    healthcheck: *node-health

  zoo:
    image: confluentinc/cp-zookeeper:7.7.1
    container_name: zoo
    restart: always
    hostname: zoo
    ports:
      - 2181:2181
    environment:
      ZOOKEEPER_CLIENT_PORT: 2181
      ZOOKEEPER_TICK_TIME: 2000
    healthcheck:
      test: ["CMD-SHELL", "nc -z localhost 2181"]
      interval: 5s
      timeout: 3s
      retries: 3

  haproxy:
    image: haproxy:3.0
    container_name: postgres_entrypoint
    restart: always
    # The same user as haproxy-watch, which controls HAProxy through its sockets.
    user: "99:99"
    command: haproxy -W -db -S /run/haproxy/master.sock,mode,660 -f /usr/local/etc/haproxy/haproxy.cfg
    ports:
      - 5435:5432
      - 5436:5433
      - 127.0.0.1:6000:6000
      - 127.0.0.1:7000:7000
    depends_on:
      - pg-master
      - pg-slave
      - zoo
    volumes:
      - ./haproxy:/usr/local/etc/haproxy:ro
      - haproxy-run:/run/haproxy
    healthcheck:
      test: ["CMD-SHELL", "perl -MIO::Socket::INET -e 'IO::Socket::INET->new(\"127.0.0.1:7000\") or exit 1'"]
      interval: 5s
      timeout: 3s
      retries: 3

  haproxy-watch:
    image: localhost/postgres:pgregent
    container_name: haproxy-watch
    restart: always
    user: "99:99"
    depends_on:
      - haproxy
    volumes:
      - ./postgres0.yml:/postgres0.yml:ro
      - ./postgres1.yml:/postgres1.yml:ro
      - haproxy-run:/run/haproxy
    command: pgregent haproxy watch /postgres0.yml /postgres1.yml

  pgbouncer:
    image: localhost/postgres:pgregent
    container_name: pgbouncer
    hostname: pgbouncer
    profiles: ["pooler"]
    restart: always
    stop_signal: SIGKILL
    ports:
      - 6432:6432
    depends_on:
      - haproxy
    volumes:
      - ./postgres0.yml:/postgres0.yml:ro
      - ./postgres1.yml:/postgres1.yml:ro
      - ./pgbouncer:/etc/pgbouncer:ro
    # One container for both, so that PgBouncer cannot stay paused without its watcher.
    command:
      - bash
      - -c
      - >-
        pgbouncer /etc/pgbouncer/pgbouncer.ini &
        pgregent pgbouncer watch /postgres?.yml --socket-dir /tmp &
        wait -n

  pgadmin:
    image: dpage/pgadmin4
    container_name: pgadmin
    profiles: ["pgadmin"]
    environment:
      PGADMIN_DEFAULT_EMAIL: admin@example.com
      PGADMIN_DEFAULT_PASSWORD: admin
    ports:
      - 5050:80
    volumes:
      - ./servers.json:/pgadmin4/servers.json:ro

volumes:
  pg-master:
  pg-slave:
  wal-archive:
  haproxy-run:
    driver_opts:
      type: tmpfs
      device: tmpfs
      o: "mode=1777"
