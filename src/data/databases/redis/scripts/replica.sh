# The functions of a server with copies.
: "${kind:?}" "${files:?}"

# Every copy starts as a replica, and the node promotes one after it has checked its identity. So an emptied primary cannot overwrite the others.
replica_settings() {
  [ -e appendonly.aof ] || [ -e appendonlydir ] || rm -f p2p-identity
  [ -s p2p-identity ] || { od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >p2p-identity && sync p2p-identity .; } || return
  printf '%s\n' "syslog-ident $(cat p2p-identity)" "replicaof $P2P_PRIMARY_HOST $P2P_PRIMARY_PORT" "replica-announce-ip $P2P_STANDBY_NAME" \
    'masteruser p2p' "masterauth \"$(od -An -v -tx1 "$files/admin" | tr -d '\n' | sed 's/ /\\x/g')\"" \
    'min-replicas-to-write 1' 'repl-diskless-sync-delay 0' 'repl-backlog-size 16mb'
}
clone() {
  set -e
  cd "$P2P_DATABASE_DIRECTORY"
  find . -mindepth 1 -maxdepth 1 ! -name '.*' ! -name lost+found -exec rm -rf {} +
  REDISCLI_AUTH=$(cat "$files/admin") "$kind-cli" -h "$P2P_PRIMARY_HOST" -p "$P2P_PRIMARY_PORT" --user p2p --rdb dump.rdb >&2
  sync dump.rdb .
}
# A server waits for its replicas before it shuts down, and later fetches everything again by itself.
demote() { echo demoted; }
