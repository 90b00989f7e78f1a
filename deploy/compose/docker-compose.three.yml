# Adds a third member: docker-compose -f docker-compose.yml -f docker-compose.three.yml up -d --build
services:
  pg-third:
    image: localhost/postgres:pgregent
    container_name: pg-third
    restart: always
    stop_grace_period: 30m
    hostname: pg-third
    # It uses the image that pg-master builds.
    depends_on:
      - pg-master
    environment:
      PGDATA: /var/lib/postgresql/data/pgdata
    ports:
      - 5437:5432
      - 127.0.0.1:8010:8008
    volumes:
      - pg-third:/var/lib/postgresql/data
      - wal-archive:/var/lib/postgresql/archive
      - ./postgres2.yml:/postgres2.yml:ro
    command: pgregent agent /postgres2.yml
    healthcheck:
      test: ["CMD-SHELL", "curl -fsS -o /dev/null http://$$HOSTNAME:8008/health"]
      interval: 5s
      timeout: 3s
      retries: 3
      start_period: 60s

  haproxy:
    depends_on:
      - pg-third
    volumes:
      - ./haproxy-three:/usr/local/etc/haproxy:ro

  haproxy-watch:
    volumes:
      - ./postgres2.yml:/postgres2.yml:ro
    command: pgregent haproxy watch /postgres0.yml /postgres1.yml /postgres2.yml

  pgbouncer:
    volumes:
      - ./postgres2.yml:/postgres2.yml:ro

volumes:
  pg-third:
