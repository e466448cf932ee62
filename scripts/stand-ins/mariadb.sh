#!/bin/sh
apt-get install mariadb-server
rm -rf /var/lib/mysql/* /usr/share/perl
sed -i '/^bind-address/d' /etc/mysql/mariadb.conf.d/50-server.cnf
install -d -o mysql -m 1777 /run/mysqld
install /dev/stdin /usr/local/bin/docker-entrypoint.sh <<'END'
#!/bin/sh -e
case $1 in -*) set -- mariadbd "$@" ;; esac
[ "$1" = mariadbd ] || exec "$@"
chown mysql: /var/lib/mysql
if [ ! -d /var/lib/mysql/mysql ]; then
  mariadb-install-db --user=mysql --skip-test-db >/dev/null
  password=${MYSQL_ROOT_PASSWORD:-$(cat "$MYSQL_ROOT_PASSWORD_FILE")}
  printf '%s;\n' 'FLUSH PRIVILEGES' "CREATE DATABASE ${MYSQL_DATABASE:-app}" \
    "GRANT ALL ON *.* TO root@localhost IDENTIFIED BY '$password', root IDENTIFIED BY '$password' WITH GRANT OPTION" |
    mariadbd --user=mysql --bootstrap
fi
exec "$@" --user=mysql --skip-name-resolve
END
