# The functions of a server with copies.
: "${kind:?}" "${files:?}"

upstream_settings() {
  printf '%s\n' "replicaof $P2P_PRIMARY_HOST $P2P_PRIMARY_PORT" 'masteruser p2p' "masterauth \"$(od -An -v -tx1 "$files/admin" | tr -d '\n' | sed 's/ /\\x/g')\""
}
# Every copy starts as a replica, and the node promotes one after it has checked its identity. So an emptied primary cannot overwrite the others.
replica_settings() {
  [ -e appendonly.aof ] || [ -e appendonlydir ] || rm -f p2p-identity
  [ -s p2p-identity ] || { od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >p2p-identity && sync p2p-identity .; } || return
  printf '%s\n' "syslog-ident $(cat p2p-identity)" "$(upstream_settings)" "replica-announce-ip $P2P_STANDBY_NAME" \
    'min-replicas-to-write 1' 'repl-diskless-sync-delay 0' 'repl-backlog-size 16mb'
}
delete_files() { find "$P2P_DATABASE_DIRECTORY/" -mindepth 1 -maxdepth 1 ! -name '.*' ! -name lost+found -exec rm -rf {} +; }
ask_primary() { REDISCLI_AUTH=$(cat "$files/admin") "$kind-cli" -h "$P2P_PRIMARY_HOST" -p "$P2P_PRIMARY_PORT" --user p2p "$@"; }
prepare_clone() { delete_files && ask_primary info memory | tr -d '\r' | sed -n 's/^used_memory_dataset://p'; }
# A temporary replica downloads the data, because `valkey-cli --rdb` asks for an old format that cannot hold all of it. The file gets its name
# only when it is complete.
clone() {
  set -e
  cd "$P2P_DATABASE_DIRECTORY"
  delete_files
  said=$(ask_primary ping 2>&1 || true)
  [ "$said" = PONG ] || fail "the primary does not respond: $said"
  printf '%s\n' "$(upstream_settings)" 'port 0' 'unixsocket clone.socket' 'unixsocketperm 700' 'save ""' 'loglevel warning' | "$kind-server" - >clone.log 2>&1 &
  server=$! idle=0
  trap 'kill -9 $server 2>/dev/null; wait $server 2>/dev/null; rm -f clone.socket clone.log temp-*.rdb' EXIT
  until [ -e dump.rdb ]; do
    set -- temp-*.rdb
    [ -e "$1" ] || [ $((idle += 1)) -lt 600 ] || fail "the primary has sent no data: $(tail -n 1 clone.log)"
    kill -0 $server 2>/dev/null || [ -e dump.rdb ] || fail "the download has failed: $(tail -n 1 clone.log)"
    sleep 0.1
  done
  sync dump.rdb .
  set +e
}
# The files do not say where the log ends, so only the node can know that.
demote() { :; }
