#!/bin/sh
apt-get install apache2 libapache2-mod-php php-cli php-mysql php-pgsql php-xml php-mbstring composer php-laravel-framework git unzip libpq-dev libatomic1
# As in the official image, an extension works only after docker-php-ext-install.
phpdismod mysqli pdo_mysql pdo_pgsql pgsql
mkdir -p /usr/local/etc/php/conf.d
cp /usr/lib/php/*/php.ini-production /usr/local/etc/php
install /dev/stdin /usr/local/bin/docker-php-ext-install <<'END'
#!/bin/sh -e
for name; do
  case $name in -j*) continue ;; esac
  ls /usr/lib/php/*/"$name.so"
  echo "extension=$name" >"$PHP_INI_DIR/conf.d/$name.ini"
done
END
install /dev/stdin /usr/local/bin/apache2-foreground <<'END'
#!/bin/sh
. /etc/apache2/envvars
exec apache2 -DFOREGROUND "$@"
END
install -d -o www-data -g www-data -m 1777 /run/apache2 /run/apache2/socks /run/lock/apache2 /var/log/apache2
ln -sf /dev/stderr /var/log/apache2/error.log
for name in access other_vhosts_access; do ln -sf /dev/stdout /var/log/apache2/$name.log; done
chown -Rh www-data: /var/log/apache2

# The official Composer works wherever it is copied to.
sed -i "s|__DIR__|'/usr/bin'|g" /usr/bin/composer
mkdir -p /srv/laravel /srv/composer
echo "<?php require_once '/usr/share/php/Illuminate/autoload.php';" >/srv/laravel/load.php
echo '{"name":"laravel/framework","version":"10.48.0","autoload":{"files":["load.php"]}}' >/srv/laravel/composer.json
echo '{"repositories":[{"type":"path","url":"/srv/laravel"},{"packagist.org":false}]}' >/srv/composer/config.json
chmod 1777 /srv/composer
