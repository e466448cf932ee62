# Waits for the recovery, and runs standard input as the restored server's superuser.
. ./connection.sh
own=$PGUSER usual=$PGHOST
PGUSER=$P2P_BACKUP_SUPERUSER
[ ! -f "$PGDATA/p2p-own/pg_hba.conf" ] || PGHOST=127.0.0.1
until [ "$(sql -c 'SELECT pg_is_in_recovery()' 2>&1 </dev/null)" = f ]; do
  if grep -q '^ready' "$PGDATA/postmaster.pid"; then sql -c '' </dev/null; fi
  [ -f "$PGDATA/postmaster.pid" ] || { echo 'The server has exited' >&2; exit 1; }
  sleep 1
done
[ "$(sql -c 'SELECT system_identifier FROM pg_control_system()' </dev/null)" = "$P2P_BACKUP_SYSTEM" ] ||
  fail "the service has started another database than the one in $PGDATA. Set PGDATA"
[ -z "$P2P_IS_OTHER_SERVICE" ] || require_database
sql -v own="$own"
PGUSER=$own PGHOST=$usual psql -Xw -d postgres -c '' </dev/null
for file in "$PGDATA"/p2p-own/*; do mv -f "$file" "$PGDATA"; done
rmdir "$PGDATA/p2p-own"
