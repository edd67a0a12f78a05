# The tools of the two services that prepare the cluster. stolon's own images are in ../../Dockerfile.
FROM quay.io/coreos/etcd:v3.7.5 AS etcd

FROM debian:bookworm-slim
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends openssl \
 && rm -rf /var/lib/apt/lists/*
COPY --from=etcd /usr/local/bin/etcdctl /usr/local/bin/
