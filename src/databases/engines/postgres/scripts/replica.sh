# The functions of a server with copies. Its settings are arguments, or in a file that only an argument names, so no backup carries them along.
: "${form:?}" "${files:?}"
settings=$PGDATA/p2p-replication.conf
# An image creates a database only in an empty directory.
[ "$form" = program ] || settings=/dev/shm/p2p-replication.conf
upstream="host=$P2P_PRIMARY_HOST port=$P2P_PRIMARY_PORT user=p2p_replication sslmode=disable gssencmode=disable"
replication_password() { { echo replication; cat "$files/admin"; } | sha256sum | cut -c 1-64; }
control() { LC_ALL=C pg_controldata | sed -n "s/^$1: *//p"; }
# Before its first start, a container may not have the directory yet.
free_mb() { df -Pk "$PGDATA/" 2>/dev/null | { read -r _ && read -r _ _ _ kilobytes _ || kilobytes=8388608; echo $((kilobytes / 1024)); }; }
is_standby() { grep -qsx p2p "$PGDATA/standby.signal"; }
make_standby() { echo p2p >"$PGDATA/standby.signal" && sync "$PGDATA/standby.signal" "$PGDATA"; }

# write_settings on|off: whether commits wait for a standby. The user's own settings override those before the include.
write_settings() {
  # A slot may keep a quarter of the free space. A standby has no slots, so it keeps some log for the other one, in case it is promoted.
  limit=$(($(free_mb) / 4))
  limit=$((limit < 128 ? 128 : limit > 16384 ? 16384 : limit))
  names=''; [ "$1" = off ] || names='ANY 1 (p2p_standby)'
  printf '%s\n' "max_slot_wal_keep_size = ${limit}MB" "wal_keep_size = $((limit > 4096 ? 1024 : limit / 4))MB" \
    'wal_sender_timeout = 20s' 'wal_receiver_timeout = 20s' 'wal_receiver_status_interval = 5s' 'wal_retrieve_retry_interval = 250ms' \
    "include '$(printf %s "$PGDATA" | sed "s/['\\\\]/&&/g")/postgresql.conf'" "synchronous_standby_names = '$names'" >"$settings.new" &&
    chmod 644 "$settings.new" && mv "$settings.new" "$settings"
}
# Commits start to wait only when the checkpointer has read the setting, which it does before a checkpoint.
set_synchronous() {
  write_settings "$1" && as_admin sql -d postgres -c 'ALTER SYSTEM RESET synchronous_standby_names' -c 'SELECT pg_reload_conf(), pg_sleep(0.1)' -c CHECKPOINT
}

# start_copy PROGRAM ARGUMENTS: an existing database always starts synchronous, and the node turns that off if no standby has it yet.
start_copy() {
  program=$1; shift
  if [ -s "$PGDATA/PG_VERSION" ]; then
    write_settings on
    PGPASSWORD=$(replication_password); export PGPASSWORD
  else write_settings off; fi
  # A standby does not start with lower limits than its primary has.
  ! is_standby || for pair in max_connections max_worker_processes max_wal_senders max_prepared_transactions:max_prepared_xacts max_locks_per_transaction:max_locks_per_xact; do
    needed=$(control "${pair#*:} setting") own=$(postgres -C "${pair%:*}" "$@")
    [ "$own" -ge "$needed" ] || set -- "$@" -c "${pair%:*}=$needed" -c p2p.has_raised_limits=on
  done
  # shellcheck disable=SC2086 # an entry point and its command
  exec $program "$@" -c config_file="$settings" -c hot_standby=on -c recovery_target_timeline=latest \
    -c primary_conninfo="$upstream application_name=p2p_standby" -c primary_slot_name="$P2P_STANDBY_NAME"
}

admit_standbys() (
  rule='host replication p2p_replication all md5' sum=$(replication_password | sha256sum)
  grep -qxF "$rule" "$PGDATA/pg_hba.conf" || { printf '\n%s\n' "$rule" >>"$PGDATA/pg_hba.conf" && rm -f "$PGDATA/p2p-replication"; } || exit
  [ "$sum" != "$(cat "$PGDATA/p2p-replication" 2>/dev/null)" ] || exit 0
  P2P_NEW_PASSWORD=$(replication_password); export P2P_NEW_PASSWORD
  as_admin sql -d postgres >/dev/null <./replica-login.sql || exit
  echo "$sum" >"$PGDATA/p2p-replication"
)
# For a server that runs alone with the files of a copy. A slot that nobody reads would fill the disk.
end_replication() {
  ! is_standby || as_admin sql -d postgres -c 'SELECT pg_promote()' >/dev/null
  set -- "$PGDATA"/pg_replslot/p2p_standby_*
  [ ! -e "$1" ] || as_admin sql -d postgres -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^p2p_standby_'" >/dev/null
}

begin_clone() {
  set -e
  mkdir -p "$PGDATA"; chmod 700 "$PGDATA"
  find "$PGDATA/" -mindepth 1 -maxdepth 1 -exec rm -rf {} +
  PGPASSWORD=$(replication_password) PGCONNECT_TIMEOUT=30; export PGPASSWORD PGCONNECT_TIMEOUT
}
prepare_clone() {
  begin_clone
  sql -d "$upstream dbname=postgres" -c "SELECT sum(pg_database_size(oid)) FROM pg_database WHERE has_database_privilege(oid, 'CONNECT')" || true
}
clone() {
  begin_clone
  pg_basebackup --no-password --dbname="$upstream" --pgdata="$PGDATA" --slot="$P2P_STANDBY_NAME" --checkpoint=fast --no-manifest
  make_standby
}
# The last record of a clean shutdown is a checkpoint, of at least 112 bytes.
demote() {
  [ "$(control 'Database cluster state') $(control "Latest checkpoint's TimeLineID")" = "shut down $1" ] || return 0
  last=$(control 'Latest checkpoint location')
  [ $(((0x${last%/*} << 32) + 0x${last#*/} + 112)) -le "$2" ] || return 0
  rm -rf "$PGDATA"/pg_replslot/p2p_* && make_standby && echo demoted
}
