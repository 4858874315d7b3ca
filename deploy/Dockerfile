# A node and its tool: two static programs and nothing else. Roots for TLS and time
# zones are inside them. `docker compose up --build` compiles them here.
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
RUN make build VERSION="$VERSION" && mkdir -p /volumes/data /volumes/files/in && mkdir -m 1777 /volumes/tmp

FROM scratch
# The node makes its token in /data/mqb, where mqbctl in the same container finds it.
ENV MQBD_DATA_DIR=/data XDG_CONFIG_HOME=/data MQBD_FILE_ROOT=/files
# A number, since there is no /etc/passwd; orchestrators can see that it is not root.
USER 65532:65532
HEALTHCHECK --interval=5s --timeout=4s --start-period=30s --retries=3 CMD ["/bin/mqbd", "health"]
# SIGTERM drains within MQBD_DRAIN_TIMEOUT (30 s): give it more time than that.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/bin/mqbd"]
COPY --from=build /src/bin/mqbd /src/bin/mqbctl /bin/
# /data is the state of one node, /files is for a volume that all nodes mount.
# A tmpfs at /tmp gets the mode of that directory.
COPY --from=build --chown=65532:65532 /volumes/ /
VOLUME /data
