# Laid over compose.yml: your own certificates and a token, and with them a way in from the
# host. It is a file of its own and no profile, since a profile adds services and does not
# change them. The image runs as user 65532, which must be able to read the four files.
#
#   mqbd certificates deploy/tls && (umask 077; openssl rand -hex 32 >deploy/tls/token)
#   chmod 640 deploy/tls/node.key deploy/tls/token && sudo chgrp -R 65532 deploy/tls
#   docker compose -f deploy/compose.yml -f deploy/compose.tls.yml up -d
#   docker compose -f deploy/compose.yml -f deploy/compose.tls.yml port mqbd 7070
#   mqbctl --server https://localhost:7070 --ca deploy/tls/ca.pem --token-file deploy/tls/token leases
services:
  mqbd:
    environment:
      MQBD_TOKEN_FILE: &token /run/mqb/token
      # For `exec mqbd mqbctl`.
      MQBCTL_TOKEN_FILE: *token
    # The directory, and not its files: a container keeps a replaced file's old content.
    volumes: &files ["${MQB_TLS_DIR:-./tls}:/run/mqb:ro"]
    # One port of the range for each container, on the host's loopback.
    ports: ["127.0.0.1:7070-7079:7070"]
  console:
    environment:
      MQBCTL_TOKEN_FILE: *token
    volumes: *files
