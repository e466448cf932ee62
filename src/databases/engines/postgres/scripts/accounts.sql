-- Gives :user its password. A login acts as the database's owner, so its tables belong to both logins. With :is_only, the other login is revoked.
\ir unlogged-session.sql
SELECT pg_advisory_lock(hashtext('p2p-accounts'));
\if :is_adopted
\else
  SELECT 'CREATE ROLE app CREATEDB' WHERE to_regrole('app') IS NULL \gexec
  SELECT format('CREATE DATABASE %I', :'database') WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'database') \gexec
  ALTER DATABASE :"database" OWNER TO app;
\endif
SELECT coalesce(max(pg_get_userbyid(datdba)), '') AS owner, count(*) = 0 AS is_missing FROM pg_database WHERE datname = :'database' \gset
\if :is_missing
  \connect :database
\endif
\set password `printf %s "$P2P_NEW_PASSWORD"`
SELECT format('CREATE ROLE %I', :'user') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'user') \gexec
ALTER ROLE :"user" LOGIN PASSWORD :'password';
GRANT :"owner" TO :"user";
ALTER ROLE :"user" SET role = :'owner';
\if :is_only
  \set admin `printf %s "$PGPASSWORD"`
  ALTER ROLE CURRENT_USER PASSWORD :'admin';
  -- With unchanged secrets, the other login belongs to a rotation that has not finished.
  SELECT format('ALTER ROLE %I NOLOGIN PASSWORD NULL', rolname), format('COMMENT ON ROLE %I IS NULL', rolname) FROM pg_roles
    WHERE rolname IN ('app_1', 'app_2') AND rolname <> :'user'
    AND shobj_description(quote_ident(:'user')::regrole, 'pg_authid') IS DISTINCT FROM :'mark' \gexec
  \connect :database
  SELECT pg_advisory_lock(hashtext('p2p-accounts'));
  SELECT format('REASSIGN OWNED BY %I TO %I', rolname, :'owner') FROM pg_roles WHERE rolname IN ('app_1', 'app_2') \gexec
  COMMENT ON ROLE :"user" IS :'mark';
\endif
