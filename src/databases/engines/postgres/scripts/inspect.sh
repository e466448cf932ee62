# Opens every database. Prints their tables, the `invalid` ones, the fields of a CopiedServer, and as `no_copy` why the server cannot be copied physically.
. ./connection.sh
. ./platform.sh
in_databases 'NOT datistemplate' <./inspect-database.sql
command -v pg_dumpall >/dev/null || { echo 'pg_dumpall: not found' >&2; exit 1; }
sql -c "SELECT 'invalid=' || string_agg(datname, ', ') FROM pg_database WHERE datconnlimit = -2"
refuse() { echo "no_copy=$*"; exit 0; }
for tool in pg_basebackup tar; do command -v $tool >/dev/null || refuse "the service has no $tool"; done
[ "$(cat "$PGDATA/PG_VERSION")" -ge 13 ] 2>/dev/null || refuse 'the server is older than version 13'
printf '%s\n' "platform=$(platform)" "pgdata=$PGDATA" "data=$P2P_DATA"
sql <./inspect-server.sql
said=$(psql -XAtw -d 'replication=true' -c IDENTIFY_SYSTEM 2>&1) || refuse "the server refuses replication connections: $(printf %s "$said" | tr -s '\n\t ' ' ')"
