-- A database that is being renamed accepts no connections until the commit.
BEGIN;
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IN (:'database', :'staged') \; ALTER DATABASE :"database" RENAME TO :"previous";
ALTER DATABASE :"staged" RENAME TO :"database";
SELECT format('COMMENT ON ROLE %I IS NULL', rolname) FROM pg_roles WHERE shobj_description(oid, 'pg_authid') = :'staged' \gexec
COMMIT;
