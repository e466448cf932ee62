-- The objects of extensions and of the schema p2p, which has the outbox, do not count.
SET search_path = pg_catalog;
SELECT 'version=' || split_part(current_setting('server_version'), ' ', 1);
SELECT 'size_bytes=' || pg_database_size(current_database());
SELECT 'connections=' || count(*) - 1 FROM pg_stat_activity WHERE backend_type = 'client backend';
SELECT 'connections_max=' || current_setting('max_connections');
SELECT format(E'is_empty=%s\ntables=%s\nobjects=%s', (count(is_table) = 0)::text, count(is_table), count(*)) FROM (
  SELECT tableoid, oid, true AS is_table FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'S') AND oid >= 16384 AND relnamespace IS DISTINCT FROM to_regnamespace('p2p')
  UNION ALL SELECT tableoid, oid, NULL FROM pg_proc WHERE oid >= 16384 AND pronamespace IS DISTINCT FROM to_regnamespace('p2p')
  UNION ALL SELECT tableoid, oid, NULL FROM pg_type WHERE typtype IN ('d', 'e') AND oid >= 16384
  UNION ALL (SELECT tableoid, oid, NULL FROM pg_largeobject_metadata LIMIT 1)
) AS objects WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = objects.tableoid AND objid = objects.oid AND deptype = 'e');
