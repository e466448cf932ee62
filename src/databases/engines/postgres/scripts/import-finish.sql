-- Gives the staging database to the owner of the live one. Thousands of tables would not fit into the lock table at once.
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = :'staged';
SELECT pg_get_userbyid(datdba) AS owner FROM pg_database WHERE datname = :'database' \gset
SELECT format('ALTER TABLE %s OWNER TO %I', oid::regclass, :'owner') FROM pg_class
  WHERE relkind = 'r' AND relpersistence <> 't' AND pg_get_userbyid(relowner) = :'staged' \gexec
REASSIGN OWNED BY :"staged" TO :"owner";
DROP OWNED BY :"staged";
-- Heroku and Supabase keep extensions in a schema that is in their default search path.
SELECT format('ALTER DATABASE %I SET search_path = "$user", public, %I', :'staged', nspname) FROM pg_namespace
  WHERE nspname IN ('heroku_ext', 'extensions') AND NOT EXISTS (
    SELECT FROM pg_db_role_setting JOIN pg_database AS d ON d.oid = setdatabase WHERE datname = :'staged' AND setconfig::text ~ 'search_path=') \gexec
