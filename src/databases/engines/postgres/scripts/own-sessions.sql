-- A session belongs to its login, but a login acts as the database's owner, which therefore needs these roles to see and end it. The admin's
-- setting hides passwords that are changed by hand or by an earlier release. It also marks the work as done, so a REVOKE survives a restore.
SELECT format('ALTER ROLE CURRENT_USER IN DATABASE postgres SET track_activities = off; GRANT pg_read_all_stats, pg_signal_backend TO %I', rolname)
  FROM pg_roles AS r JOIN pg_database ON datdba = r.oid WHERE datname = :'database' AND NOT rolsuper
  AND (SELECT source FROM pg_settings WHERE name = 'track_activities') <> 'database user' \gexec
