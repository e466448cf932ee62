#!/bin/sh
apt-get install dbconfig-no-thanks redmine-pgsql redmine puma
install /dev/stdin /usr/local/bin/start <<'END'
#!/bin/sh -e
cd /usr/share/redmine
export RAILS_ENV=production REDMINE_INSTANCE=default
cat >/etc/redmine/default/database.yml <<YAML
production:
  adapter: postgresql
  host: "$REDMINE_DB_POSTGRES"
  port: ${REDMINE_DB_PORT:-5432}
  database: "$REDMINE_DB_DATABASE"
  username: "$REDMINE_DB_USERNAME"
  password: "$REDMINE_DB_PASSWORD"
YAML
echo "gem 'puma'" >Gemfile.local
bundle exec rake db:migrate >/dev/null
exec bundle exec puma --port 3000
END
