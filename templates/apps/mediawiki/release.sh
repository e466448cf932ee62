#!/bin/sh
# Creates the tables and the admin in an empty database, and migrates any other.
set -e
cd /var/www/html
if php maintenance/run.php sql --query 'SELECT 1 FROM page LIMIT 1' >/dev/null 2>&1; then
  exec php maintenance/run.php update --quick --quiet
fi
private=$(mktemp -d -p /dev/shm)
printenv DB_PASSWORD >"$private/database"
printenv ADMIN_PASSWORD >"$private/admin"
# The installer's output describes settings that are discarded, so only a failure prints it.
if ! MW_CONFIG_FILE=$private/LocalSettings.php php maintenance/run.php install --confpath "$private" --server "$SITE_URL" \
  --dbserver "$DB_SERVER" --dbname "$DB_NAME" --dbuser "$DB_USER" --dbpassfile "$private/database" --passfile "$private/admin" Wiki admin >"$private/log" 2>&1; then
  cat "$private/log"
  exit 1
fi
