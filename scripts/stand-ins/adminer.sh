#!/bin/sh
apt-get install php-cli php-cgi php-pgsql adminer
install /dev/stdin /usr/local/bin/start <<'END'
#!/bin/sh
exec php -S 0.0.0.0:8080 /srv/index.php
END
cat >/srv/index.php <<'END'
<?php
if (isset($_POST['auth'])) $_POST['auth']['server'] = getenv('ADMINER_DEFAULT_SERVER');
require '/usr/share/adminer/adminer.php';
END
