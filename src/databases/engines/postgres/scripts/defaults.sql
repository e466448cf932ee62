SET default_transaction_read_only = off; SET synchronous_commit = local; SET search_path = pg_catalog;
\ir own-sessions.sql
-- The extension stays out of the apps' database, where exports and migration tools would find it.
SELECT 'CREATE EXTENSION IF NOT EXISTS pg_stat_statements SCHEMA public' FROM pg_available_extensions
  WHERE name = 'pg_stat_statements' AND installed_version IS NULL AND :'database' <> 'postgres' \gexec
