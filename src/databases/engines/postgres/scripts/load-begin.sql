-- Removes what init scripts have created, which would prevent the dump from dropping its roles and databases.
SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname), format('DROP DATABASE %I', datname)
  FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1') \gexec
SELECT format('REASSIGN OWNED BY %I TO CURRENT_USER', rolname), format('DROP OWNED BY %I', rolname)
  FROM pg_roles WHERE oid >= 16384 AND rolname <> current_user \gexec
\connect template1
SELECT format('REASSIGN OWNED BY %I TO CURRENT_USER', rolname), format('DROP OWNED BY %I', rolname)
  FROM pg_roles WHERE oid >= 16384 AND rolname <> current_user \gexec
SELECT 'superuser=' || quote_ident(current_user);
SELECT 'major=' || current_setting('server_version_num')::int / 10000;
SELECT 'has_statistics=' || count(*) FROM pg_available_extensions WHERE name = 'pg_stat_statements';
