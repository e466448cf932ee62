SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE :'staged' IN (datname, usename);
SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname) FROM pg_database WHERE datname = :'staged' AND datistemplate \gexec
DROP DATABASE IF EXISTS :"staged";
SELECT format('DROP OWNED BY %I', rolname) FROM pg_roles WHERE rolname = :'staged' \gexec
SELECT format('DROP ROLE %I', rolname) FROM pg_roles
  WHERE rolname = :'staged' OR shobj_description(oid, 'pg_authid') = :'staged' AND oid NOT IN (SELECT refobjid FROM pg_shdepend) \gexec
