SET synchronous_commit = local; SET default_transaction_isolation = 'read committed'; SET default_transaction_read_only = off; SET statement_timeout = 0;
\set iso 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'
SELECT pg_is_in_recovery() AS is_standby \gset
\if :is_standby
  \echo is_standby=1
  \quit
\endif
SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', :'iso') AS time, setting AS size, :stored AS position FROM pg_settings WHERE name = 'wal_segment_size' \gset
\ir log-history.sql
\ir log-mark.sql
-- The last piece is from an earlier primary. This one has no slot for the chain yet, and only wal_keep_size has kept the log since then.
SELECT :stored BETWEEN 1 AND :fork AS is_new_primary, :stored_timeline BETWEEN 1 AND :timeline - 1 AS may_follow \gset
\if :may_follow
  SELECT CASE WHEN :'found_mark' = :'mark' THEN '' WHEN :'found_mark' = '' AND :'is_new_primary' THEN 'removed' ELSE 'forked' END AS obstacle \gset
  SELECT :'obstacle' <> '' AS has_obstacle \gset
  \if :has_obstacle
    \echo obstacle=:obstacle
    \quit
  \endif
  SELECT count(pg_create_physical_replication_slot(:'slot', true)) AS created WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') \gset
\endif
SELECT NOT EXISTS (SELECT FROM :kept) OR :'is_new_primary' AND NOT :'may_follow' AS is_lost,
  EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') AND (:'may_follow' OR NOT :'is_new_primary') AS has_slot \gset
\if :is_lost
  \echo is_new_primary=:is_new_primary
  \echo has_slot=:has_slot
  \quit
\endif
-- A copy of the server's files has its slot too. So the server continues the chain only if its log has the mark of the last piece.
SELECT :stored > restart_lsn - '0/0' AND (:stored > pg_current_wal_flush_lsn() - '0/0' OR :'mark' NOT IN ('', :'found_mark')) AS has_diverged FROM :kept \gset
\if :has_diverged
  \echo has_diverged=1
  \quit
\endif
-- A long piece has 16 segments, or a quarter of what the slot may keep. More would delay the next piece.
SELECT greatest(:size, least(16 * :size::bigint, nullif(setting::bigint, -1) * 1024 * 1024 / 4)) AS long FROM pg_settings WHERE name = 'max_slot_wal_keep_size' \gset
-- A clone's log begins with a new segment, and it can continue the chain only from a piece that ends there or later.
SELECT pg_current_snapshot()::text = :'token' AND pg_current_wal_lsn() - restart_lsn < :long AND NOT :'is_new_primary'
  AND (current_setting('primary_conninfo') !~ 'p2p_standby' OR div(pg_current_wal_lsn() - '0/0' - 1, :size) = div(:stored - 1, :size)) AS is_idle FROM :kept \gset
\if :is_idle
  \echo time=:time
  \quit
\endif
-- Recovery to a time stops at the first commit after it, so a piece ends with a commit of its own.
BEGIN;
SELECT pg_current_snapshot() AS before \gset
SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', :'iso') AS time, pg_current_xact_id() AS xid \gset
SELECT FROM pg_logical_emit_message(true, 'p2p', '');
COMMIT;
-- The token is the snapshot that the server has for as long as no other transaction ends, and exists only if none was running.
SELECT format('token=%1$s:%1$s:', :xid + 1) WHERE :'before' = format('%1$s:%1$s:', :xid);
SELECT CASE WHEN :'is_new_primary' THEN :stored ELSE restart_lsn - '0/0' END AS first, lsn, lsn - '0/0' AS position FROM pg_current_wal_flush_lsn() AS lsn, :kept \gset
\ir log-mark.sql
SELECT format(E'time=%s\nsegmentBytes=%s\nlongBytes=%s\nlsn=%s\nslot=%s\nend=%s\nmark=%s\ntimeline=%s\nfork=%s\nhistory=%s\nfiles=%s', :'time', :size, :long, :'lsn',
  :first, :position, :'found_mark', :timeline, :fork, encode(:'history_file', 'hex'), string_agg(name, ' ' ORDER BY byte))
  FROM generate_series(:first::bigint / :size * :size, :position::bigint - 1, :size) AS byte, :segment_name;
