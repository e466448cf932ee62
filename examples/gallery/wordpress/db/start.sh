#!/bin/sh
# Runs Debian's MariaDB. The password is set at every start, and travels through no argument.
set -e
PATH=$PATH:/usr/sbin
set -- --no-defaults --datadir="$DATA" --user="$(id -un)"
if [ ! -d "$DATA" ]; then
  rm -rf "$DATA.new"
  mariadb-install-db "$@" --datadir="$DATA.new" --skip-test-db >/dev/null
  mv "$DATA.new" "$DATA"
fi
password=$(printf %s "$MYSQL_PASSWORD" | sed "s/[\\\\']/\\\\&/g")
init=$(mktemp /dev/shm/init.XXXXXX)
cat >"$init" <<END
CREATE DATABASE IF NOT EXISTS $MYSQL_DATABASE;
GRANT ALL ON $MYSQL_DATABASE.* TO $MYSQL_USER IDENTIFIED BY '$password';
END
exec mariadbd "$@" --bind-address=127.0.0.1 --skip-name-resolve --init-file="$init"
