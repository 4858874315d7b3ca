#!/usr/bin/env bash
# What make test-all and make soak need from the system. The harness downloads the rest into its cache.
#
#   test/tools.sh check [soak]     names all that is missing, with the commands that install it
#   test/tools.sh install [soak]   installs the Debian packages
set -euo pipefail
action=${1:?usage: tools.sh check|install [soak]}

# With PROGRAM:PACKAGE, any such program on the PATH serves.
needed=(
  gcc libc6-dev git:git java:default-jre-headless mvn:maven node:nodejs npm:npm python3:python3 python3-venv
  postgresql pgbouncer locales-all mariadb-server redis-server rabbitmq-server mosquitto prometheus
  chromium:chromium fonts-dejavu-core openssl spin systemd zstd lz4
)
[ "${2:-}" != soak ] || needed+=(docker.io docker-compose iproute2 kcat:kcat make perl wget)

packages=()
for entry in "${needed[@]}"; do
  if [[ $entry == *:* ]]; then
    command -v "${entry%:*}" >/dev/null || packages+=("${entry#*:}")
  elif [ "$(dpkg-query -W -f '${db:Status-Status}' "$entry" 2>/dev/null)" != installed ]; then
    packages+=("$entry")
  fi
done

if [ "$action" = install ] && [ ${#packages[@]} -gt 0 ]; then
  echo "installing ${packages[*]}"
  # A new machine may be busy with its own updates. RUNLEVEL keeps the packages from starting their services.
  apt=(env RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300)
  "${apt[@]}" update
  "${apt[@]}" install -y --no-install-recommends "${packages[@]}" >/dev/null
  packages=()
fi

missing=()
command -v dpkg-query >/dev/null || missing+=("Debian: docker run -it --privileged -v \"\$PWD:/mqb\" -w /mqb golang:1.26-bookworm")
[ ${#packages[@]} = 0 ] || missing+=("packages: sudo apt-get install --no-install-recommends ${packages[*]}")
command -v micromamba >/dev/null ||
  missing+=("micromamba: curl -Ls https://micro.mamba.pm/api/micromamba/linux-64/latest | sudo tar -xj -C /usr/local bin/micromamba")
[ "$EUID" = 0 ] || missing+=("root, to fill disks and to act as other users: sudo env \"PATH=\$PATH\" make ${2:-test-all}")

if [ ${#missing[@]} -gt 0 ]; then
  echo "The tests with real servers need the following (make test needs only Go):"
  printf '  %s\n' "${missing[@]}"
  exit 1
fi >&2
