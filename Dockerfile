# docker build --tag etcd-ts .
# docker run --publish 2379:2379 --volume etcd:/data etcd-ts
#
# To use other flags, replace the whole CMD: docker run ... etcd-ts etcd --data-dir /data --name a ...
ARG BASE=node:24-slim

FROM ${BASE} AS build
WORKDIR /src
COPY . .
RUN npm ci
RUN npm pack --workspace etcd-ts --ignore-scripts=false

FROM ${BASE}
COPY --from=build /src/etcd-ts-*.tgz /tmp/etcd-ts.tgz
RUN npm install --global --ignore-scripts /tmp/etcd-ts.tgz \
 && rm -rf /tmp/etcd-ts.tgz ~/.npm \
 && install --directory --owner node --group node --mode 700 /data
USER node
WORKDIR /data
VOLUME /data
EXPOSE 2379 2380
HEALTHCHECK --start-period=30s CMD ["etcdctl", "endpoint", "health"]
CMD ["etcd", "--data-dir=/data", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379"]
