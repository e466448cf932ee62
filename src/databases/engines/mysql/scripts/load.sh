. ./connection.sh
. ./quoting.sh
set_password() { [ -z "$2" ] || printf 'ALTER USER IF EXISTS %s@%s IDENTIFIED BY %s;\n' "$(text "$1")" "$(text "$2")" "$(text "$3")"; }
await sql -e 'SET GLOBAL max_allowed_packet = 1073741824'
sql -e 'SET GLOBAL log_bin_trust_function_creators = 1' </dev/null
# MariaDB's image creates an account for its health check.
check=$(sed -n 's/^password=//p' /var/lib/mysql/.my-healthcheck.cnf 2>/dev/null || true)
root_host=${MARIADB_ROOT_HOST:-${MYSQL_ROOT_HOST:-$(secret "$MARIADB_ROOT_HOST_FILE" "$MYSQL_ROOT_HOST_FILE")}}
drops=$(sql --default-character-set=utf8mb4 -Nr -e "SELECT concat('DROP DATABASE \`', replace(schema_name, '\`', '\`\`'), '\`;')
  FROM information_schema.schemata WHERE schema_name NOT IN ($system_schemas) AND schema_name NOT LIKE '#mysql50#%'" </dev/null)
{
  # The original may have relaxed these checks. The databases of init scripts are dropped, and the dump replaces all users.
  printf '%s\n' 'SET NAMES utf8mb4; SET foreign_key_checks = 0, innodb_strict_mode = 0 /*!80013 , sql_require_primary_key = 0 */;' "$drops"
  cat
  # The accounts in the service's variables get their current passwords, which MySQL's password history must not refuse.
  printf '%s\n' "FLUSH PRIVILEGES; SET sql_mode = '';" "/*!80003 DELETE FROM mysql.password_history WHERE user IN ('root', $(text "$user")) */;"
  [ -z "$check" ] || for host in localhost 127.0.0.1 ::1; do set_password healthcheck $host "$check"; done
  [ -z "$MYSQL_PWD" ] || for host in localhost 127.0.0.1 % "$root_host"; do set_password root "$host" "$MYSQL_PWD"; done
  if [ -n "$user" ] && [ -n "$P2P_IS_OTHER_SERVICE" ]; then
    printf 'CREATE USER IF NOT EXISTS %s;\n' "$(text "$user")"
    [ -z "$database" ] || printf 'GRANT ALL ON %s.* TO %s;\n' "$(quoted "$database")" "$(text "$user")"
  fi
  [ -z "$user" ] || [ -z "$password$P2P_IS_OTHER_SERVICE" ] || set_password "$user" % "$password"
} | sql --binary-mode
[ -z "$P2P_IS_OTHER_SERVICE" ] || [ -z "$database" ] || sql --database="$database" -e 'SELECT 1' >/dev/null ||
  fail "the backup has no database $database. Give both services the same MYSQL_DATABASE or MARIADB_DATABASE"
