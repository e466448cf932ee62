-- Prints the largest tables. pg_table_size would wait for a locked table, so this measures the files instead.
WITH files AS (
  SELECT substring(name FROM '^\d+')::oid AS relfilenode, sum((pg_stat_file(folder || name, true)).size) AS bytes
  FROM regexp_replace(pg_relation_filepath('pg_class'), '\d+$', '') AS folder, pg_ls_dir(folder) AS name GROUP BY 1
), parts AS (
  -- A table in another tablespace has only the estimate.
  SELECT coalesce(owner.oid, indrelid, part.oid) AS oid, indrelid IS NOT NULL AND owner.oid IS NULL AS is_index,
    coalesce(bytes, greatest(part.relpages, 0) * current_setting('block_size')::bigint) AS bytes
  FROM pg_class AS part LEFT JOIN files USING (relfilenode) LEFT JOIN pg_index ON indexrelid = part.oid
    LEFT JOIN pg_class AS owner ON owner.reltoastrelid = coalesce(indrelid, part.oid)
  WHERE part.oid >= 16384 AND part.relpersistence <> 't'
), largest AS (
  SELECT regexp_replace(oid::regclass::text, '^public\.', '') AS name, sum(bytes) AS total_bytes,
    coalesce(sum(bytes) FILTER (WHERE is_index), 0) AS index_bytes,
    CASE WHEN reltuples > 0 THEN reltuples::bigint ELSE pg_stat_get_live_tuples(oid) END AS rows,
    pg_stat_get_numscans(oid) AS sequential_scans
  FROM parts JOIN pg_class USING (oid) WHERE relkind IN ('r', 'm') GROUP BY oid, reltuples ORDER BY 2 DESC, 1 LIMIT 10
)
SELECT 'tables=' || to_json(ARRAY(SELECT to_json(largest) FROM largest));
-- An index is also invalid while it is being built.
SELECT 'invalid_indexes=' || to_json(ARRAY(
  SELECT regexp_replace(oid::regclass::text, '^public\.', '') FROM pg_index JOIN pg_class ON oid = indexrelid
  WHERE NOT indisvalid AND relkind = 'i' AND NOT EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = indrelid)
  ORDER BY 1 LIMIT 10));
