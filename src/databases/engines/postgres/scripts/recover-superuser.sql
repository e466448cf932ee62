-- The service's superuser gets the service's password, as after a dump.
SELECT format('CREATE ROLE %I', :'own') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'own') \gexec
ALTER ROLE :"own" SUPERUSER LOGIN;
\set password `printf %s "$PGPASSWORD"`
SELECT format('ALTER ROLE %I PASSWORD %L', :'own', :'password') WHERE :'password' <> '' \gexec
CHECKPOINT;
