# Like PostgreSQL's image: creates the user and the database, and runs the scripts.
set -eu
data=/var/lib/postgresql/data
if [ "$(id -u)" = 0 ]; then
	chown postgres $data
	exec setpriv --reuid postgres --regid postgres --clear-groups bash "$0"
fi

for bin in /usr/lib/postgresql/*/bin; do PATH=$bin:$PATH; done
initdb --no-sync --username "$POSTGRES_USER" --pwfile <(echo "$POSTGRES_PASSWORD") --auth-local trust --auth-host scram-sha-256 $data
echo "host all all all scram-sha-256" >>$data/pg_hba.conf

export PGHOST=$data PGUSER="$POSTGRES_USER"
pg_ctl -D $data -o "-k $data -h ''" -w start
createdb "$POSTGRES_DB"
for script in /docker-entrypoint-initdb.d/*.sql; do psql -v ON_ERROR_STOP=1 -f "$script" "$POSTGRES_DB"; done
pg_ctl -D $data -w stop
exec postgres -D $data -k $data -h '*'
