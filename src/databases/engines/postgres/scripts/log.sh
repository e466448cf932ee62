# The functions of a continuous backup. In SQL, :kept selects the chain's slot, as long as that has all of its log.
. ./connection.sh
slot=p2p_log_$P2P_BACKUP_CHAIN
kept="pg_replication_slots WHERE slot_name = '$slot' AND restart_lsn IS NOT NULL AND wal_status <> 'lost'"
drop_slots="SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^p2p_log_'"
begin() {
  free=$(df -Pk "$PGDATA/pg_wal/" | { read -r _; read -r _ _ _ kilobytes _; echo "$kilobytes"; })
  sql -v kept="$kept" -v drop_slots="$drop_slots" -v next="p2p_log_$P2P_BACKUP_NEXT" -v free_kb="$free" <./log-begin.sql
}
inspect() {
  sql -v slot="$slot" -v kept="$kept" -v token="$P2P_BACKUP_TOKEN" -v stored="$P2P_BACKUP_STORED" -v mark="$P2P_BACKUP_MARK" -v stored_timeline="$P2P_BACKUP_TIMELINE" <./log-inspect.sql
}
# The server may have reused a file while it was read, if it has lost the slot or the file is older than that. It renames the file first.
read_segments() {
  names=$(cat)
  (cd "$PGDATA/pg_wal" && echo "$names" | xargs cat && echo "$names" | xargs ls >/dev/null) || exit
  [ -n "$(sql -c "SELECT 1 FROM $kept")" ] || { echo 'The server has removed the log meanwhile' >&2; exit 1; }
}
advance() { echo "SELECT FROM pg_replication_slot_advance('$slot', :'lsn')" | sql -v lsn="$P2P_BACKUP_LSN"; }
end() {
  sql -c "$drop_slots"
  [ -z "$P2P_BACKUP_RESETS_LIMIT" ] || sql -c 'ALTER SYSTEM RESET max_slot_wal_keep_size' -c 'SELECT pg_reload_conf()'
}
