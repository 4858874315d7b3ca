# Lets `docker compose` find the cluster of deploy/compose.yml. The name is the one that compose
# gives that file, so both ways lead to the same containers and volumes.
name: deploy
include: [deploy/compose.yml]
