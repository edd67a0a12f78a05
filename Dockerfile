# The images of stolon. Each is one target:
#
#   docker build --target keeper --build-arg PGVERSION=18 -t stolon-keeper .
#   docker build --target stolon -t stolon .          (sentinel, proxy, stolonctl)
#   docker build --target kubernetes -t stolon-kubernetes:pg18 .    (all four, and PostgreSQL)
#
# DEBIAN is the Debian release of the keeper's image. If that release doesn't ship PGVERSION (13 to
# 18), it comes from apt.postgresql.org or, if that is unreachable, from the release that ships it.
# PGDG_ONLY=yes forbids the latter, which may replace glibc.
# UPGRADE_PGVERSION adds a second, newer version to the images keeper and kubernetes, for "stolonctl upgrade".
# VERSION is what --version prints; "./build version" prints that of this commit.
# Add --pull to get the newest patch release of Go and the updates of Debian.
# ./tests/setup/images builds the base images if no registry is reachable.
ARG DEBIAN=bookworm
ARG PGVERSION=18
ARG VERSION=v1.0.0-rc.1

# Fail early if PGVERSION is unavailable: Docker before 23 builds the stages sequentially, and would
# compile the programs first.
FROM debian:${DEBIAN}-slim AS version
ARG PGVERSION
ARG PGDG_ONLY
COPY examples/packaging/install-postgres /tmp/
RUN /tmp/install-postgres "$PGVERSION" check

FROM golang:1.27-bookworm AS build
# The official image has the C compiler, unlike that of tests/setup/images.
RUN command -v cc || { apt-get update -q && apt-get install -y -q --no-install-recommends gcc libc6-dev; }
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION
RUN ./build

# The following stages add the programs last, so that a new build reuses most layers.

# No shell and no packages: only the programs and the CA certificates.
FROM scratch AS stolon
# Loopback only, for the health check. To admit Prometheus, set both variables: the check has no
# flags, and queries a sentinel at the proxy's address.
ENV PATH=/usr/local/bin STSENTINEL_METRICS_LISTEN_ADDRESS=127.0.0.1:8080 STPROXY_METRICS_LISTEN_ADDRESS=127.0.0.1:8080
USER 1500:1500
STOPSIGNAL SIGTERM
# The check works for either daemon, because both listen at the same address. It tests liveness, not
# readiness, because swarm replaces containers that fail it.
HEALTHCHECK --interval=10s --timeout=10s --start-period=10s CMD ["stolon-proxy", "--healthcheck"]
CMD ["stolonctl", "--help"]
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/bin/stolon-sentinel /src/bin/stolon-proxy /src/bin/stolonctl /usr/local/bin/
ARG VERSION
LABEL org.opencontainers.image.title="stolon" \
      org.opencontainers.image.description="Sentinel, proxy and stolonctl of stolon, which keeps a PostgreSQL cluster available" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION"

FROM version AS postgres
ARG PGVERSION
ARG PGDG_ONLY
ARG UPGRADE_PGVERSION
RUN for version in "$PGVERSION" $UPGRADE_PGVERSION; do /tmp/install-postgres "$version" || exit; done \
 && rm /tmp/install-postgres
ENV STKEEPER_PG_UPGRADE_BIN_PATH=${UPGRADE_PGVERSION:+/usr/lib/postgresql/$UPGRADE_PGVERSION/bin}

FROM postgres AS keeper
ARG PGVERSION
# A graceful shutdown. PostgreSQL writes a checkpoint, so allow more than Docker's default of 10 s
# (docker stop -t 120, stop_grace_period).
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=10s --start-period=10s CMD ["stolon-keeper", "--healthcheck"]
CMD ["stolon-keeper"]
EXPOSE 5432 5490
RUN useradd --create-home --uid 1500 --user-group stolon \
 && install -d -m 700 -o stolon -g stolon /stolon-data /backup
ENV PATH=/usr/lib/postgresql/$PGVERSION/bin:/usr/local/bin:/usr/bin:/bin LANG=C.UTF-8 \
    STKEEPER_DATA_DIR=/stolon-data STKEEPER_METRICS_LISTEN_ADDRESS=127.0.0.1:8080
USER 1500:1500
VOLUME /stolon-data
COPY --from=build /src/bin/stolon-keeper /src/bin/commit_guard.so /src/bin/stolonctl /usr/local/bin/
ARG VERSION
LABEL org.opencontainers.image.title="stolon-keeper" \
      org.opencontainers.image.description="Keeper of stolon with PostgreSQL $PGVERSION" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION"

# One image for all pods: for examples/kubernetes, and in place of the image of 0.17.
# The manifests of 0.17 start as root and run "gosu stolon" from bash. Their volumes belong
# to user 1000, and their databases have the locale of the official PostgreSQL image.
# libnss-unknown names any other user id, without which initdb and pg_rewind fail.
# The chart uses curl, jq, PgBouncer and pgBackRest, which must be as recent as PostgreSQL.
# The PgBouncer profile of Compose uses this image too.
FROM postgres AS kubernetes
ARG PGVERSION
RUN useradd --create-home --uid 1000 --user-group --shell /bin/bash stolon \
 && apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
    curl gosu jq libnss-unknown locales pgbouncer procps \
    $(sed -En 's/^Pin: release n=(trixie|sid)/-t \1/p' /etc/apt/preferences.d/release 2>/dev/null) pgbackrest \
 && rm -rf /var/lib/apt/lists/* \
 && localedef -i en_US -f UTF-8 en_US.UTF-8
ENV PATH=/usr/lib/postgresql/$PGVERSION/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LANG=en_US.utf8
STOPSIGNAL SIGTERM
EXPOSE 5432 5490
CMD ["stolonctl", "--help"]
COPY examples/pgbouncer/hook /usr/local/bin/pgbouncer-hook
COPY --from=build /src/bin/stolon-keeper /src/bin/commit_guard.so /src/bin/stolon-sentinel /src/bin/stolon-proxy \
    /src/bin/stolonctl /usr/local/bin/
ARG VERSION
LABEL org.opencontainers.image.title="stolon-kubernetes" \
      org.opencontainers.image.description="All programs of stolon with PostgreSQL $PGVERSION" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION"
