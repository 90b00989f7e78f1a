# Builds every image from debian:bookworm-slim, for machines that cannot pull other images.
services:
  pg-master:
    build:
      args:
        BASE: debian:bookworm-slim
  pg-slave:
    build:
      args:
        BASE: debian:bookworm-slim
  zoo:
    build:
      context: .
      dockerfile: Dockerfile.zookeeper
    image: localhost/zookeeper:debian
  haproxy:
    build:
      context: .
      dockerfile: Dockerfile.haproxy
    image: localhost/haproxy:debian
  # haproxy-watch and pgbouncer use the image of pg-master.
