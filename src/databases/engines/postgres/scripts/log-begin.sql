-- While the log cannot be stored, the server keeps up to a quarter of the free space of it, between 128 MB and 16 GB.
SELECT current_setting('max_slot_wal_keep_size') = '-1' AS is_unlimited, EXISTS (SELECT FROM :kept) AS is_kept,
  least(greatest(:free_kb / 4096, 128), 16384) || 'MB' AS size \gset
\if :is_unlimited
  ALTER SYSTEM SET max_slot_wal_keep_size = :'size';
  SELECT 'limit=' || pg_reload_conf();
\endif
\if :is_kept
  \echo is_kept=1
\else
  :drop_slots;
  SELECT FROM pg_create_physical_replication_slot(:'next', true);
\endif
