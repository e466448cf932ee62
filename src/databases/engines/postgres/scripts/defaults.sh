# What every server gets unless its user has chosen otherwise. None of it is in the manifest, where a change would restart the server. See ADR 81.
: "${major:?}"
defaults_heading='# Defaults of P2P Core. Later lines, ALTER SYSTEM and the key "settings" override them.'

# Viewers read the log, so it gets neither statements nor details, which quote rows. Utility statements can hold passwords.
default_settings() {
  printf '%s\n' "$defaults_heading" 'log_lock_waits = on' 'log_min_error_statement = panic' 'log_error_verbosity = terse' \
    'pg_stat_statements.track_utility = off'
  [ "$major" -lt 14 ] || [ "$(uname)" != Linux ] || echo 'client_connection_check_interval = 500ms'
}

# Changes a running server once. A standby gets the defaults with its clone, or after its promotion.
set_defaults() (
  file=$PGDATA/postgresql.conf
  if [ ! -w "$file" ] || [ -L "$file" ] || is_standby || grep -qxF "$defaults_heading" "$file"; then exit 0; fi
  # The database has its final owner only once the apps have their login.
  sign_in >/dev/null || exit
  as_admin sql -d postgres -v ON_ERROR_STOP=0 >/dev/null <./defaults.sql || exit

  next=$(mktemp "$file.XXXXXX") || exit
  trap 'rm -f "$next"' EXIT
  cp -p "$file" "$next" && { default_settings && cat "$file"; } >"$next" && sync "$next" && mv "$next" "$file" &&
    as_admin sql -d postgres -c 'SELECT pg_reload_conf()' >/dev/null
)

# Prints the user's shared_preload_libraries with pg_stat_statements added, or nothing to leave them alone. Takes the server's arguments.
preloaded_libraries() (
  prefix=$(dirname "$(readlink -f "$(command -v postgres)")")/..
  [ -f "$prefix/lib/pg_stat_statements.so" ] || [ -f "$prefix/lib/postgresql/pg_stat_statements.so" ] || exit 0
  case "$* " in *'shared_preload_libraries= '*) exit 0 ;; esac

  if [ -s "$PGDATA/PG_VERSION" ]; then
    own=$(postgres -C shared_preload_libraries "$@" 2>/dev/null) || exit 0
  else
    # An image such as TimescaleDB's names its libraries while it creates the database.
    ! grep -rqs '^[^#]*shared_preload_libraries' /docker-entrypoint-initdb.d "$prefix/share/postgresql/postgresql.conf.sample" \
      "/usr/share/postgresql/$major/postgresql.conf.sample" || exit 0
    own=$(printf '%s\n' "$@" | sed -n 's/^shared_preload_libraries=//p')
  fi
  case $own in *pg_stat_statements*) ;; *) echo "${own:+$own,}pg_stat_statements" ;; esac
)
