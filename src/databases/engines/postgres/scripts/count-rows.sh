# Prints the number of rows of every table. An extension's own tables come with its version, and the node empties the outbox.
. ./connection.sh
await sql -c ''
in_databases 'NOT datistemplate' <<'END'
SET statement_timeout = 0;
SELECT format('SELECT %L || count(*) FROM ONLY %s', format('%s.%s.%s: ', current_database(), relnamespace::regnamespace, relname), oid::regclass)
  FROM pg_class c WHERE relkind = 'r' AND relpersistence <> 't' AND oid >= 16384 AND oid IS DISTINCT FROM to_regclass('p2p.outbox')
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') \gexec
END
