# The flags of mqbd by their names: see `mqbd --help`. After a change: systemctl restart mqbd

# Routes may use the files below these directories.
file-root: [/srv/mqb]
# Routes may refer to the files in these, as in ${secret:file:/etc/mqb/secrets/db}.
secret-dir: [/etc/mqb/secrets]

#routes: /etc/mqb/routes.yaml

# To open the node to the network, run `mqbd certificates /etc/mqb` and copy the files to all nodes.
# systemd hands /etc/mqb/node.key to the node.
#listen: 0.0.0.0:7070
#tls-ca: /etc/mqb/ca.pem
#tls-cert: /etc/mqb/node.pem
#tls-key: /run/credentials/mqbd.service/node.key
#tls-server-name: mqbd

# For tokens, write them into /etc/mqb/token. systemd 247 or newer copies the key and the tokens
# at the start. To change them without a restart, give them the group mqb and the mode 640, and
# write their real paths here.
#token-file: /run/credentials/mqbd.service/token

#join: [n1.example.com:7070]
