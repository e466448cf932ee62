-- Returns a ServerState (replication.ts). Standbys share one application name, so their slots tell them apart.
SELECT json_strip_nulls(json_build_object(
  'identity', (SELECT system_identifier::text FROM pg_control_system()),
  'isPrimary', NOT pg_is_in_recovery(),
  'isStreaming', EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming'),
  'isSynchronous', current_setting('synchronous_standby_names') = 'ANY 1 (p2p_standby)',
  'needsRestart', current_setting('p2p.has_raised_limits', true) = 'on',
  'isStalled', CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END,
  'blocked', (SELECT 'waiting' FROM pg_stat_activity WHERE wait_event = 'SyncRep' LIMIT 1),
  'offset', lsn - '0/0',
  -- The position shows a large transaction before it ends. It is rounded, because an idle server logs a few bytes too.
  'writeMark', pg_current_snapshot() || ' ' || div(greatest(lsn, pg_last_wal_replay_lsn()) - '0/0', 65536),
  'standbys', (
    SELECT coalesce(json_agg(json_build_object(
      'name', slot_name,
      'offset', flush_lsn - '0/0',
      'lagBytes', greatest(lsn - replay_lsn, 0),
      'lagMs', CASE WHEN replay_lsn < lsn THEN greatest(round(1000 * extract(epoch FROM replay_lag)), 0) ELSE 0 END)), '[]')
    FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid
    WHERE application_name = 'p2p_standby' AND state IN ('streaming', 'catchup') AND flush_lsn IS NOT NULL),
  'caveat', (
    SELECT format('commits with %s are not protected. Remove that from %s', setting, place) FROM (
      SELECT name || '=' || current_setting(name), 'the server''s configuration, such as with ALTER SYSTEM RESET' FROM unnest('{synchronous_commit,fsync}'::text[]) AS name
      UNION ALL SELECT unnest(setconfig), coalesce('the role ' || nullif(setrole, 0)::regrole, 'the database ' || datname, 'all roles')
      FROM pg_db_role_setting LEFT JOIN pg_database ON oid = setdatabase) AS settings (setting, place)
    WHERE setting ~* '^(synchronous_commit|fsync)=(?!on|true|yes|1|remote_apply)' LIMIT 1)))
FROM (SELECT CASE WHEN pg_is_in_recovery() THEN '0/0' ELSE pg_current_wal_flush_lsn() END) AS log (lsn)
