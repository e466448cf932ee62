-- Creates the role :name if it is missing. The comment lets a failed import remove it.
SELECT format('CREATE ROLE %I', :'name'), format('COMMENT ON ROLE %I IS %L', :'name', :'staged'), $$SELECT 'created'$$
  WHERE :'name' NOT IN (SELECT rolname FROM pg_roles) \gexec
