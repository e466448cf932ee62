-- Prints whether the database needs own-sessions.sql, as after an import, and then the login's mark and the server's version.
SELECT CASE WHEN to_regproc('pg_catalog.p2p_stat_activity') IS NULL AND current_setting('is_superuser') = 'off' THEN 'sessions-hidden' END,
  shobj_description(oid, 'pg_authid'), current_setting('server_version') FROM pg_roles WHERE rolname = session_user;
