# Only `fetch` can put the log into a stream, and a temporary slot keeps that log until then. psql ignores the result of `\!`.
. ./connection.sh
exec psql -Xqw -v ON_ERROR_STOP=1 -d postgres -o /dev/null <<'END'
SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout';
SELECT pg_create_physical_replication_slot('p2p_copy_' || pg_backend_pid(), true, true);
\! pg_basebackup --no-password --pgdata=- --format=tar --wal-method=fetch --checkpoint=fast --no-manifest </dev/null || kill $PPID
END
