SELECT 'no_copy=' || CASE
  WHEN pg_is_in_recovery() THEN 'the server is a standby'
  WHEN current_setting('wal_level') = 'minimal' THEN 'wal_level is minimal instead of replica'
  WHEN current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_replication_slots) < 1 THEN 'the server has no free replication slot'
  WHEN (SELECT count(*) FROM pg_tablespace) > 2 THEN 'the server has extra tablespaces' END;
SELECT 'major_version=' || current_setting('server_version_num')::int / 10000;
SELECT 'superuser=' || current_user;
SELECT 'system_id=' || system_identifier FROM pg_control_system();
