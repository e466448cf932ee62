-- Prints a SERVER (activity.ts). It locks none of the apps' tables.
\ir activity-view.sql
, locks AS (
  SELECT pid, locktype, granted, mode, (to_jsonb(pg_locks) ->> 'waitstart')::timestamptz AS since, (
    SELECT regexp_replace(oid::regclass::text, '^public\.', '') FROM pg_class
    WHERE oid = relation AND relkind IN ('r', 'p', 'm', 'v') AND relpersistence <> 't'
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database())) AS name
  FROM pg_locks WHERE NOT granted OR locktype = 'tuple' OR locktype = 'relation' AND mode !~ '^(AccessShare|Row|SIRead)'
), waits AS (
  -- pg_blocking_pids briefly stops all locking, so it is called only for the oldest waits.
  SELECT *, (pg_blocking_pids(pid))[1:20] AS blockers FROM (
    SELECT pid, locktype, name, coalesce(since, query_start) AS since FROM locks JOIN activity USING (pid)
    WHERE NOT granted ORDER BY 4 LIMIT :sessions_max) AS oldest
), sessions AS (
  SELECT id, pid, backend_type AS kind, nullif(application_name, '') AS application, usename AS user, datname AS database,
    coalesce(state, 'active') AS state, can_end, nullif(left(query, 1024), '') AS query,
    greatest(round(1000 * extract(epoch FROM now() - coalesce(state_change, backend_start))), 0) AS state_ms,
    abs(round(1000 * extract(epoch FROM now() - xact_start))) AS transaction_ms,
    greatest(round(1000 * extract(epoch FROM now() - backend_start)), 0) AS connected_ms,
    CASE WHEN state = 'active' THEN wait_event_type || ':' || wait_event END AS wait,
    coalesce(blockers, '{}') AS blocked_by, locktype AS lock_type,
    greatest(round(1000 * extract(epoch FROM now() - since)), 0) AS lock_ms,
    -- A session that waits for a row waits for a transaction, and meanwhile holds the lock that names the table.
    coalesce(name, (SELECT min(name) FROM locks WHERE pid = waits.pid AND locktype = 'tuple')) AS wanted_table,
    (SELECT min(name) FROM locks WHERE pid = activity.pid AND granted AND locktype = 'relation' AND mode = 'AccessExclusiveLock') AS exclusive_table,
    pid IN (SELECT pid FROM locks WHERE locktype = 'relation' AND name IS NOT NULL AND mode !~ '^(AccessShare|Row)') AS changes_schema
  FROM activity LEFT JOIN waits USING (pid)
  WHERE backend_type IN ('client backend', 'autovacuum worker') AND application_name <> 'p2p-activity'
    OR pid IN (SELECT unnest(blockers) FROM waits)
  ORDER BY pid IN (SELECT unnest(blockers) FROM waits) DESC, state = 'idle' AND pid NOT IN (SELECT unnest(blockers) FROM waits),
    blockers IS NOT NULL, coalesce(xact_start, state_change)
  LIMIT :sessions_max
), holders AS (
  SELECT nullif(application_name, '') AS application, usename AS user, count(*),
    count(*) FILTER (WHERE state = 'active') AS active,
    count(*) FILTER (WHERE state LIKE 'idle in%') AS idle_in_transaction
  FROM activity WHERE backend_type = 'client backend' AND application_name <> 'p2p-activity' GROUP BY 1, 2
)
SELECT 'server=' || json_strip_nulls(json_build_object(
  'version', split_part(current_setting('server_version'), ' ', 1),
  'database', current_database(),
  'used', (SELECT coalesce(sum(count), 0) FROM holders),
  'allowed', current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
    - coalesce(current_setting('reserved_connections', true)::int, 0),
  'holders', ARRAY(SELECT to_json(holders) FROM holders ORDER BY count DESC LIMIT :sessions_max),
  'sessions', ARRAY(SELECT to_json(sessions) FROM sessions)));
