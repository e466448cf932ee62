\ir collations-find.sql
\if :is_stale
\else
  \quit
\endif
-- An index that waits for its lock makes the apps wait behind it.
SET lock_timeout = '1min'; SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_bitmapscan = off;
SELECT array_agg(key::oid) AS ids FROM jsonb_each(:'stale') \gset
-- Expressions, jsonb, ranges and rows compare text without naming a collation in the index.
SELECT coalesce(array_agg(indexrelid), '{}') AS indexes, count(*) AS count FROM pg_index JOIN pg_class ON oid = indexrelid
  WHERE indexrelid >= 16384 AND relkind = 'i' AND relpersistence <> 't' AND indisvalid AND (indcollation::oid[] && :'ids' OR indexprs IS NOT NULL OR indpred IS NOT NULL OR EXISTS (
    SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = indexrelid AND (typtype NOT IN ('b', 'e') OR typcategory = 'A' OR typname = 'jsonb'))) \gset
SELECT format('%s: rebuilding %s %s', current_database(), :count, CASE :count WHEN 1 THEN 'index' ELSE 'indexes' END);
-- Each index has its own transaction. Duplicates are listed only for plain columns, because the admin must not run the app's functions.
\set ON_ERROR_STOP off
\set SHOW_CONTEXT never
SELECT format('DO %L', format($do$
  DECLARE detail text; listed text;
  BEGIN
    SET LOCAL search_path = pg_catalog, public;
    REINDEX INDEX %1$s;
  EXCEPTION WHEN unique_violation THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
    IF %3$L IS NOT NULL THEN EXECUTE %3$L INTO listed; END IF;
    RAISE 'the table %% in the database %% has duplicates in the unique index %%', %2$L, current_database(), %1$L USING DETAIL = coalesce(listed, detail),
      HINT = 'Delete or change the extra rows. Find them by ctid, or after SET enable_indexscan = off; SET enable_bitmapscan = off, because the index can miss them.';
  WHEN OTHERS THEN
    RAISE 'the index %% in the database %% was not rebuilt: %%', %1$L, current_database(), SQLERRM;
  END $do$, indexrelid::regclass, indrelid::regclass, CASE WHEN indexprs IS NULL AND indpred IS NULL THEN format($list$
    SELECT string_agg(line, E'\n') FROM (SELECT format('(%%s)=%%s is in the rows with ctid %%s', %1$L, ROW(%1$s), string_agg(ctid::text, ', ')) AS line
    FROM ONLY %2$s WHERE num_nulls(%1$s) = 0 GROUP BY %1$s HAVING count(*) > 1 LIMIT 100) AS duplicates $list$, keys, indrelid::regclass) END))
  FROM pg_index, LATERAL (
    SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) AS keys FROM pg_attribute WHERE attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0 : indnkeyatts - 1])
  ) AS columns WHERE indexrelid = ANY (:'indexes') ORDER BY indexrelid \gexec
\set ON_ERROR_STOP on
SELECT format('DO $$ BEGIN RAISE USING MESSAGE = %L; END $$', 'not every index was rebuilt') WHERE :'LAST_ERROR_SQLSTATE' <> '00000' \gexec
SELECT format('Warning: %s in %s is partitioned by ranges of text. Check that its rows are in the right partitions', partrelid::regclass, current_database())
  FROM pg_partitioned_table WHERE partstrat = 'r' AND partcollation::oid[] && :'ids';
-- REFRESH VERSION refuses a change from or to a library that has no versions, such as musl. No index uses the collations that were not found stale.
BEGIN;
UPDATE pg_collation SET collversion = pg_collation_actual_version(oid)
  WHERE CASE WHEN collprovider <> 'd' AND (oid = ANY (:'ids') OR oid < 16384) THEN collversion IS DISTINCT FROM pg_collation_actual_version(oid) END;
\if :has_version
  UPDATE pg_database SET datcollversion = pg_database_collation_actual_version(oid) WHERE datname = current_database();
\endif
SELECT format('COMMENT ON COLLATION "default" IS %L', 'p2p ' || jsonb_strip_nulls(jsonb_build_object('version', CASE WHEN :'is_noted' THEN :'actual' END, 'stale', '{}'::jsonb))::text) \gexec
COMMIT;
