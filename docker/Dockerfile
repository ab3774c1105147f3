# A drop-in replacement for the apache/kafka and confluentinc/cp-kafka images. From the repository
# root:
#   docker build -f docker/Dockerfile -t localhost/minikafka .
#   docker run -d --name minikafka -p 127.0.0.1:9092:9092 localhost/minikafka
# With buildx, add --platform linux/amd64,linux/arm64 for a multi-platform image. `make image`
# builds the same image with podman and no registry: docker/build.sh prepares the "files" stage on
# the host. The version is "dev" unless you pass --build-arg VERSION="$(packaging/version.sh)". This
# build uses Debian's current packages; `make dist` builds the reproducible images of a release.
# To download the Go modules from a mirror, pass --build-arg GOPROXY=URL.

# Only BuildKit sets BUILDPLATFORM and TARGETARCH. Without them, the build is for the host's architecture.
FROM --platform=${BUILDPLATFORM:-linux} golang:1.27 AS build
ARG GOPROXY
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
ARG VERSION=dev
RUN GOARCH=$TARGETARCH make build BIN=/minikafka VERSION="$VERSION"
RUN GOARCH=$TARGETARCH packaging/licenses.sh program /licenses

FROM debian:13-slim AS layout
RUN apt-get update && apt-get install -y --no-install-recommends busybox-static bash-static ca-certificates
COPY docker /docker
COPY packaging/licenses.sh /packaging/
COPY --from=build /minikafka /minikafka
COPY --from=build /licenses /licenses
RUN LICENSES=/licenses /docker/files.sh /files /minikafka /bin/busybox /bin/bash-static

FROM scratch AS files
COPY --from=layout /files /

FROM scratch
# Both trees are copied to /, because COPY would not keep the mode of a destination that it creates. The second
# returns shared parent directories, such as /etc, to root.
COPY --from=files --chown=1000:0 /user/ /
COPY --from=files /root/ /
ARG VERSION=dev
ARG REVISION=unknown
ARG PROJECT_URL=
LABEL org.opencontainers.image.title="Mini Kafka" \
      org.opencontainers.image.description="A Kafka-compatible message broker" \
      org.opencontainers.image.licenses="Apache-2.0 AND BSD-2-Clause AND BSD-3-Clause AND MIT \
AND GPL-2.0-only AND GPL-3.0-or-later AND LGPL-2.1-or-later AND MPL-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.source="$PROJECT_URL"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/kafka/bin KAFKA_HOME=/opt/kafka
# Kubernetes cannot verify runAsNonRoot for a user name.
USER 1000
WORKDIR /home/appuser
EXPOSE 9092
VOLUME /etc/kafka/secrets /var/lib/kafka/data /mnt/shared/config
# The script lengthens the interval after the start. With --start-period, Docker would delay the first check by 5 s.
HEALTHCHECK --interval=1s --timeout=35s CMD ["/usr/lib/minikafka/healthcheck"]
CMD ["/etc/kafka/docker/run"]
