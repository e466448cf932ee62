. ../../scripts/common.sh
user=${MONGO_INITDB_ROOT_USERNAME:-$(secret "$MONGO_INITDB_ROOT_USERNAME_FILE")}
password=${MONGO_INITDB_ROOT_PASSWORD:-$(secret "$MONGO_INITDB_ROOT_PASSWORD_FILE")}
connect() {
  [ -z "$user" ] || set -- "$@" --username="$user" --authenticationDatabase=admin --config=/dev/fd/3
  "$@" --host=127.0.0.1 ${P2P_PORT:+"--port=$P2P_PORT"} --archive 3<<END
password: |2-
  $password
END
}
inspect() { connect mongodump --db=admin --collection=system.version >/dev/null; }
dump() { connect mongodump; }
