SET synchronous_commit = local; SET default_transaction_isolation = 'read committed'; SET default_transaction_read_only = off; SET statement_timeout = 0;
\set iso 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'
SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', :'iso') AS time, setting AS size, NOT EXISTS (SELECT FROM :kept) AS is_lost,
  EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') AS has_slot FROM pg_settings WHERE name = 'wal_segment_size' \gset
\if :is_lost
  \echo has_slot=:has_slot
  \quit
\endif
-- A copy of the server's files has its slot too. So the server continues the chain only if its log has the mark of the last piece.
SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) AS timeline, :stored AS position \gset
\ir log-mark.sql
SELECT :stored > restart_lsn - '0/0' AND (:stored > pg_current_wal_flush_lsn() - '0/0' OR :'mark' NOT IN ('', :'found_mark')) AS has_diverged FROM :kept \gset
\if :has_diverged
  \echo has_diverged=1
  \quit
\endif
-- A long piece has 16 segments, or a quarter of what the slot may keep. More would delay the next piece.
SELECT greatest(:size, least(16 * :size::bigint, nullif(setting::bigint, -1) * 1024 * 1024 / 4)) AS long FROM pg_settings WHERE name = 'max_slot_wal_keep_size' \gset
SELECT pg_current_snapshot()::text = :'token' AND pg_current_wal_lsn() - restart_lsn < :long AS is_idle FROM :kept \gset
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
SELECT restart_lsn - '0/0' AS first, restart_lsn - '0/0' + 1 AS position, lsn, lsn - '0/0' AS last FROM pg_current_wal_flush_lsn() AS lsn, :kept \gset
\ir log-mark.sql
\set first_segment :segment
\set position :last
\ir log-mark.sql
SELECT format(E'time=%s\nsegmentBytes=%s\nlongBytes=%s\nlsn=%s\nslot=%s\nend=%s\nmark=%s\nfiles=%s', :'time', :size, :long, :'lsn',
  :first, :last, :'found_mark', string_agg(name, ' ' ORDER BY name)) FROM pg_ls_waldir()
  WHERE name ~ '^[0-9A-F]{24}$' AND name COLLATE "C" BETWEEN :'first_segment' AND :'segment';
