#!/bin/sh
apt-get install php-cli php-mysql php-getid3 libjs-cropper libjs-underscore libjs-lodash ca-certificates
cd /tmp || exit
apt-get download wordpress wordpress-theme-twentytwentyfive
for package in *.deb; do dpkg-deb -x "$package" /; done
find /usr/share/wordpress -xtype l -delete
cat >/usr/share/wordpress/wp-config.php <<'END'
<?php
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) define($name, getenv("WORDPRESS_$name"));
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';
define('WP_HTTP_BLOCK_EXTERNAL', true);
$table_prefix = 'wp_';
eval(getenv('WORDPRESS_CONFIG_EXTRA'));
require_once ABSPATH . 'wp-settings.php';
END
install /dev/stdin /usr/local/bin/docker-entrypoint.sh <<'END'
#!/bin/sh -e
[ -e /var/www/html/index.php ] || cp -RL /usr/share/wordpress/. /var/www/html
exec php -S 0.0.0.0:80 -t /var/www/html
END
