. ./connection.sh
# The dump sets passwords, which the statistics must not keep.
export PGOPTIONS="$PGOPTIONS -c track_activities=off -c pg_stat_statements.track_utility=off"
sql >/dev/null
in_databases true >/dev/null <<'END'
SELECT format('SELECT %s.timescaledb_post_restore()', extnamespace::regnamespace) FROM pg_extension
  WHERE extname = 'timescaledb' AND current_setting('timescaledb.restoring', true) = 'on' \gexec
END
