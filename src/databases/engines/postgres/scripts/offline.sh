# Begins the scripts that run while the server does not. A program that sets no PGDATA has it where the original had.
. ../../scripts/common.sh
if [ -z "$PGDATA" ]; then
  [ -n "$P2P_DATA" ] || fail 'the container has no PGDATA'
  control=$(find "$P2P_DATA/" -maxdepth 4 -name pg_control | head -n 1)
  if [ -n "$control" ]; then PGDATA=${control%/*/*}; else PGDATA=$P2P_DATA/$P2P_BACKUP_PATH; fi
fi
mkdir -p "$PGDATA"
cd "$PGDATA" || exit
own() { [ "$(id -u)" != 0 ] || chown -R "$(stat -c %u:%g global/pg_control)" .; }
