# docker build --tag etcd-ts .
# docker run --publish 2379:2379 --volume etcd:/data etcd-ts
#
# ETCD_ variables change the settings. To use flags, replace the whole CMD: docker run ... etcd-ts etcd --data-dir /data --name a ...
ARG BASE=node:26-slim

FROM ${BASE} AS build
WORKDIR /src
COPY . .
RUN npm ci
RUN npm pack --workspace etcd-ts --ignore-scripts=false

FROM ${BASE}
COPY --from=build /src/etcd-ts-*.tgz /tmp/etcd-ts.tgz
RUN npm install --global --ignore-scripts /tmp/etcd-ts.tgz \
 && rm -rf /tmp/etcd-ts.tgz ~/.npm \
 && install --directory --owner 1000 --group 1000 --mode 1777 /data
# The kubelet accepts only a number for runAsNonRoot. Any other user works too: the member's own folder in /data is private.
USER 1000:1000
WORKDIR /data
VOLUME /data
EXPOSE 2379 2380
HEALTHCHECK --start-period=30s CMD ["etcdctl", "endpoint", "health"]
# etcd refuses a flag beside its variable, so the defaults are variables that exist only for this command.
CMD ["sh", "-c", "ETCD_DATA_DIR=${ETCD_DATA_DIR:-/data} ETCD_LISTEN_CLIENT_URLS=${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379} ETCD_ADVERTISE_CLIENT_URLS=${ETCD_ADVERTISE_CLIENT_URLS:-http://localhost:2379} exec etcd"]
