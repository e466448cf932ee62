-- The extension stays out of the apps' database, where exports and migration tools would find it.
SET default_transaction_read_only = off; SET synchronous_commit = local;
SELECT 'CREATE EXTENSION IF NOT EXISTS pg_stat_statements' FROM pg_catalog.pg_available_extensions
  WHERE name = 'pg_stat_statements' AND installed_version IS NULL AND :'database' <> 'postgres' \gexec
