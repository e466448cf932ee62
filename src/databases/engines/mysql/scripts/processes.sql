-- Prints each busy session's ID, the seconds in its state, whether it is an app's change of the schema, whether it waits for a metadata
-- lock, and the seconds since its transaction began. Comments may precede a statement.
SELECT id, greatest(time, 0),
  user <> 'root' AND coalesce(left(info, 4000), '') REGEXP '(?is)^([[:space:]]|/[*].*?[*]/|(?-s:(--|#).*))*+(alter|create|drop|rename|truncate|optimize)[[:space:]]',
  coalesce(state, '') LIKE 'Waiting for % metadata lock', greatest(coalesce(timestampdiff(SECOND, trx_started, now()), 0), 0)
FROM information_schema.processlist LEFT JOIN information_schema.innodb_trx ON trx_mysql_thread_id = id
WHERE id <> connection_id() AND (info IS NOT NULL OR trx_started IS NOT NULL) ORDER BY time DESC LIMIT 500;
