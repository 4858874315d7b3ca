#!/usr/bin/env bash
# What make test-all and make soak need from the system. The harness downloads the rest into its cache.
#
#   test/tools.sh check [soak]     names all that is missing, with the commands that install it
#   test/tools.sh install [soak]   installs the Debian packages
set -euo pipefail
action=${1:?usage: tools.sh check|install [soak]}

# With PROGRAM:PACKAGE, any such program on the PATH serves.
needed=(
  gcc libc6-dev git:git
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
command -v dpkg-query >/dev/null || missing+=("Debian: docker run -it --privileged -v \"\$PWD:/mqb\" -w /mqb golang:1.27-bookworm")
[ ${#packages[@]} = 0 ] || missing+=("packages: sudo apt-get install --no-install-recommends ${packages[*]}")
command -v micromamba >/dev/null ||
  missing+=("micromamba: curl -Ls https://micro.mamba.pm/api/micromamba/linux-64/latest | sudo tar -xj -C /usr/local bin/micromamba")

# Debian's packages of these languages are too old.
has() { # has VERSION COMMAND...: the first number that the command prints is at least VERSION
  local wanted=$1 found
  found=$("${@:2}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | head -n 1) || true
  [ -n "$found" ] && printf '%s\n' "$wanted" "$found" | sort -CV
}
has 25 javac --version && has 26 node --version && has 3.15 python3 --version ||
  missing+=("Java 25, Node.js 26 and Python 3.15: micromamba create -y -p ~/languages -c conda-forge openjdk=25 nodejs=26 python=3.15, and put ~/languages/bin first on the PATH")
has 3.10 mvn -B --version || missing+=("Maven 3.10: https://maven.apache.org/install.html")
[ "$EUID" = 0 ] || missing+=("root, to fill disks and to act as other users: sudo env \"PATH=\$PATH\" make ${2:-test-all}")

if [ ${#missing[@]} -gt 0 ]; then
  echo "The tests with real servers need the following (make test needs only Go):"
  printf '  %s\n' "${missing[@]}"
  exit 1
fi >&2
