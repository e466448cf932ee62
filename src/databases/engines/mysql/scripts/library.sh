. ../../scripts/library.sh
. ./quoting.sh
PATH=$PATH:/usr/sbin
if [ "$kind" = mysql ]; then
  server=mysqld dumper=mysqldump zone_reader=mysql_tzinfo_to_sql
else
  server=mariadbd dumper=mariadb-dump zone_reader=mariadb-tzinfo-to-sql
fi
# In an image, the admin uses the socket. The app's connection then shows that the server is no longer the one that initialises the data.
as_user() {
  user=$1 connection="--no-defaults --host=127.0.0.1 --port=$port"
  [ "$1 $form" != 'root container' ] || connection=''
  ( export MYSQL_PWD="$2"; shift 2; "$@" )
}
as_new() { as_user "$P2P_NEW_USER" "$P2P_NEW_PASSWORD" "$@"; }
as_admin() { as_user root "$(cat "$files/admin")" "$@"; }
as_app() { as_user "$(cat "$files/user")" "$(cat "$files/password")" "$@"; }
# shellcheck disable=SC2086 # $connection holds several options
connect() { program=$1; shift; "$program" $connection --user="$user" --default-character-set=utf8mb4 --max-allowed-packet=1G "$@"; }
sql() { connect "$kind" --batch --skip-column-names "$@"; }
shell() {
  [ "$user" = root ] || case $(sql -e 'DO 1' 2>&1 </dev/null) in
    *'ERROR 1040'*) fail "the apps use all their connections. Add --admin to take the one that is reserved" ;;
  esac
  connect "$kind" --database="$database" "$@"
}
dump() {
  [ "$kind" = mariadb ] || set -- --set-gtid-purged=OFF "$@"
  connect "$dumper" --single-transaction --routines --events --hex-blob "$@"
}
facts() { as_admin sql --database="$database" "$@" <./facts.sql; }
processes() { as_admin sql <./processes.sql; }
cancel_process() { as_admin sql -e "KILL QUERY $1"; }
end_process() { as_admin sql -e "KILL $1"; }
require_version() { case $1 in *MariaDB*) require_server mariadb "${1%%-*}" ;; *) require_server mysql "${1%% *}" ;; esac; }
verify() { found=$(as_admin sql -e 'SELECT version()') && require_version "$found"; }

# A new data directory gets its name only when it is complete. The admin has a password before the server accepts a connection.
start() {
  set -e
  require_version "$("$server" --no-defaults --version | sed 's/.* Ver //')"
  data=$P2P_DATABASE_DIRECTORY
  if [ ! -d "$data/mysql" ]; then
    require_new "$data" 'Dump the existing one, and load that into a new service with p2p db import'
    rm -rf "$data.new"
    if [ "$kind" = mysql ]; then
      mysqld --no-defaults --datadir="$data.new" --initialize-insecure
    else
      mariadb-install-db --no-defaults --basedir="$(dirname "$(dirname "$(command -v mariadbd)")")" --datadir="$data.new" \
        --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve >/dev/null
    fi
    mv -T "$data.new" "$data"
  fi
  [ "$kind" = mariadb ] || set -- --mysqlx=OFF "$@"
  exec "$server" --no-defaults --datadir="$data" --bind-address=127.0.0.1 --port="$port" --socket= --pid-file="$data/server.pid" \
    --character-set-server=utf8mb4 --init-file=/dev/stdin "$@" <<END
SET sql_mode = '';
$(for host in localhost 127.0.0.1 ::1; do printf "ALTER USER IF EXISTS root@'%s' IDENTIFIED BY %s;\n" $host "$(text "$(cat "$files/admin")")"; done)
END
}

change() { printf '%s;\n' "SET sql_mode = ''" "$@" | as_admin sql; }
set_login() {
  account="$(text "$1")@'%'"
  [ -n "$is_adopted" ] || change "CREATE DATABASE IF NOT EXISTS $(quoted "$database")" || return
  change "CREATE USER IF NOT EXISTS $account ACCOUNT LOCK" "ALTER USER $account IDENTIFIED BY $(text "$2") ACCOUNT UNLOCK" \
    "/*!80014 ALTER USER $account DISCARD OLD PASSWORD */" "GRANT ALL ON $(quoted "$(echo "$database" | sed 's/_/\\_/g')").* TO $account"
}
add() {
  account="$(text "$P2P_NEW_USER")@'%'" old=$(text "$(cat "$files/password")") new=$(text "$P2P_NEW_PASSWORD")
  if [ "$P2P_NEW_USER" != "$(cat "$files/user")" ]; then
    set_login "$P2P_NEW_USER" "$P2P_NEW_PASSWORD"
  elif [ "$kind" = mariadb ]; then
    change "ALTER USER $account IDENTIFIED VIA mysql_native_password USING PASSWORD($old) OR mysql_native_password USING PASSWORD($new)"
  elif ! as_new sql -e 'DO 1' 2>/dev/null; then
    change "ALTER USER $account IDENTIFIED BY $old" "ALTER USER $account IDENTIFIED BY $new RETAIN CURRENT PASSWORD"
  fi
}
# Another login is locked instead of dropped, because it may be the definer of views and triggers.
apply() {
  set_login "$(cat "$files/user")" "$(cat "$files/password")" || return
  for other in app_1 app_2; do [ "$(cat "$files/user")" = $other ] || change "ALTER USER IF EXISTS $other@'%' ACCOUNT LOCK" || return; done
}

# Completes or undoes the switch of an import, if its journal meets a condition. See staging.ts.
settle() { as_admin sql --raw -e "SELECT script FROM p2p_switch.pending WHERE $1" 2>/dev/null | as_admin sql --binary-mode --comments --force 2>&1; }

# MySQL keeps 30 days of binary logs, which neither backups nor copies use. An argument that turns the log off would restart every server at
# its next deploy, and leave the existing files on the disk. Files expire only when the log rotates, so they are also made smaller.
limit_binary_log() {
  [ "$(binary_log_state 2>/dev/null)" = default ] || return 0
  change 'SET GLOBAL binlog_expire_logs_seconds = 3600, GLOBAL max_binlog_size = 64 * 1024 * 1024' 'FLUSH BINARY LOGS'
}
binary_log_state() { as_admin sql <./binary-log.sql; }

sign_in() { as_app sql --connect-timeout=10 --database="$database" -e 'SELECT version()'; }
check() {
  if ! said=$(sign_in 2>&1); then
    case $said in *'ERROR 1040'*) return 0 ;; *'ERROR 20'[01]* | *'ERROR 1053'* | *'ERROR 1927'*) not_ready 'The server does not accept connections' ;; esac
    { apply && said=$(sign_in); } || not_ready "Apps cannot sign in to the database $database"
  fi
  require_version "$(echo "$said" | tail -n 1)"
  due=$(as_admin sql -e "SHOW DATABASES LIKE 'p2p_switch'; SELECT concat('zones=', count(*)) FROM mysql.time_zone_name WHERE name = 'UTC'")
  case $due in p2p_switch*) settle "is_free_lock('p2p_switch') AND (NOT @@read_only OR created < now() - INTERVAL 1 MINUTE)" ;; esac
  # The images load the named time zones themselves.
  case $form$due in program*zones=0) "$zone_reader" /usr/share/zoneinfo 2>/dev/null | as_admin sql --init-command="SET sql_mode = ''" mysql ;; esac
  [ "$kind" = mariadb ] || limit_binary_log
  return 0
}
