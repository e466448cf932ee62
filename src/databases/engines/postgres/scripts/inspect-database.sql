SELECT 'tables=' || count(*) FROM pg_class WHERE relkind = 'r' AND oid >= 16384 AND relpersistence = 'p';
SELECT 'unlogged=' || translate(format('%I.%s', current_database(), oid::regclass), E'\r\n', '  ')
  FROM pg_class WHERE relkind = 'r' AND oid >= 16384 AND relpersistence = 'u' ORDER BY relname LIMIT 100;
