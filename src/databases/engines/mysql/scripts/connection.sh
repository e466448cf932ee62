# Finds the running server, and reads the variables of either image.
. ../../scripts/common.sh
MYSQL_PWD=${MARIADB_ROOT_PASSWORD:-${MYSQL_ROOT_PASSWORD:-${MYSQL_PWD:-$(secret "$MARIADB_ROOT_PASSWORD_FILE" "$MYSQL_ROOT_PASSWORD_FILE" "$PASSWORD")}}}
export MYSQL_PWD
database=${MARIADB_DATABASE:-${MYSQL_DATABASE:-$(secret "$MARIADB_DATABASE_FILE" "$MYSQL_DATABASE_FILE")}}
user=${MARIADB_USER:-${MYSQL_USER:-$(secret "$MARIADB_USER_FILE" "$MYSQL_USER_FILE")}}
password=${MARIADB_PASSWORD:-${MYSQL_PASSWORD:-$(secret "$MARIADB_PASSWORD_FILE" "$MYSQL_PASSWORD_FILE")}}
system_schemas="'mysql', 'sys', 'performance_schema', 'information_schema'"
client=$(command -v mariadb || echo mysql) dumper=$(command -v mariadb-dump || echo mysqldump) socket=''
if [ -n "$P2P_DATA" ]; then
  # A machine may have the clients of both servers, and MariaDB's cannot dump MySQL. Only MySQL has mysql.ibd.
  if [ -n "$(find "$P2P_DATA/" -maxdepth 3 -name mysql.ibd)" ] && command -v mysqldump >/dev/null; then client=mysql dumper=mysqldump; fi
  socket=$(find "$P2P_DATA/" -maxdepth 3 -type s ! -name 'mysqlx*' | head -n 1)
fi
connect() {
  program=$1; shift
  if [ -n "$socket" ]; then set -- --socket="$socket" "$@"; elif [ -n "$P2P_DATA" ]; then set -- --host=127.0.0.1 --port="$P2P_PORT" "$@"; fi
  "$program" --user=root --max-allowed-packet=1G "$@"
}
sql() { connect "$client" "$@"; }
inspect() {
  "$dumper" --version >/dev/null
  sql -Ne "SELECT concat('tables=', count(*)) FROM information_schema.tables WHERE table_type = 'BASE TABLE' AND table_schema NOT IN ($system_schemas)"
}
dump() {
  "$dumper" --version | grep -qi mariadb || set -- --set-gtid-purged=OFF
  connect "$dumper" "$@" --all-databases --single-transaction --routines --events --hex-blob
}
sign_in() {
  [ -z "$user" ] || [ -z "$password" ] || { set -- --user="$user"; MYSQL_PWD=$password; }
  sql "$@" ${database:+"--database=$database"} -e 'SELECT 1'
}
