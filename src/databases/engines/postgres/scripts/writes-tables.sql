-- Prints a digest of one database's schema, and how many rows of each table have been written. It reads and locks none of the apps' tables.
WITH namespaces AS (
  -- The node maintains the schema p2p.
  SELECT * FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$|p2p$)'
), relations AS (
  SELECT * FROM pg_class WHERE relnamespace IN (SELECT oid FROM namespaces)
), objects (definition) AS (
  SELECT n::text FROM namespaces AS n
  -- The file changes with TRUNCATE, which no counter shows.
  UNION ALL SELECT (oid, relname, relnamespace, relkind, relfilenode, relowner, relacl, relrowsecurity, relforcerowsecurity, relpartbound)::text FROM relations
  UNION ALL SELECT (attrelid, attnum, attname, atttypid, atttypmod, attnotnull, attidentity, attgenerated, attcollation, attacl)::text
    FROM pg_attribute WHERE attnum > 0 AND attrelid IN (SELECT oid FROM relations)
  UNION ALL SELECT x::text FROM pg_attrdef AS x WHERE adrelid IN (SELECT oid FROM relations)
  UNION ALL SELECT x::text FROM pg_inherits AS x WHERE inhrelid IN (SELECT oid FROM relations)
  UNION ALL SELECT x::text FROM pg_sequence AS x WHERE seqrelid IN (SELECT oid FROM relations)
  UNION ALL SELECT x::text FROM pg_trigger AS x WHERE tgrelid IN (SELECT oid FROM relations)
  UNION ALL SELECT x::text FROM pg_rewrite AS x WHERE ev_class IN (SELECT oid FROM relations)
  UNION ALL SELECT x::text FROM pg_constraint AS x WHERE connamespace IN (SELECT oid FROM namespaces)
  UNION ALL SELECT x::text FROM pg_type AS x WHERE typnamespace IN (SELECT oid FROM namespaces)
  UNION ALL SELECT x::text FROM pg_proc AS x WHERE pronamespace IN (SELECT oid FROM namespaces)
  UNION ALL SELECT x::text FROM pg_enum AS x
  UNION ALL SELECT x::text FROM pg_policy AS x
  UNION ALL SELECT x::text FROM pg_extension AS x
  UNION ALL SELECT x::text FROM pg_db_role_setting AS x
)
SELECT 'schema ' || md5(string_agg(md5(definition), '' ORDER BY md5(definition))) FROM objects;

SELECT format('%s t%s.%s %s', CASE WHEN relname ~* :'ledgers' THEN 'ledger' ELSE 'table' END, :'database_id', relid, n_tup_ins + n_tup_upd + n_tup_del)
FROM pg_stat_all_tables WHERE (schemaname !~ '^(pg_|information_schema$)' OR relid = 'pg_largeobject'::regclass) AND relname !~* :'locks'
  AND n_tup_ins + n_tup_upd + n_tup_del > 0 LIMIT :counters_max + 1;
