-- Creates the extension :name if that needs the superuser. Prints `available` unless the server lacks it.
SELECT format('CREATE SCHEMA %I AUTHORIZATION %I', :'schema', :'staged')
  FROM pg_available_extensions WHERE name = :'name' AND :'schema' <> '' AND :'schema' NOT IN (SELECT nspname FROM pg_namespace) \gexec
SELECT format('CREATE EXTENSION %I SCHEMA %I CASCADE', name, coalesce(schema, nullif(:'schema', ''), 'public'))
  FROM pg_available_extensions JOIN pg_available_extension_versions AS v USING (name)
  WHERE name = :'name' AND version = default_version AND installed_version IS NULL AND NOT to_jsonb(v) @> '{"trusted": true}' \gexec
-- A dump may have rows for the tables of an extension.
SELECT format('GRANT USAGE ON SCHEMA %s TO %I', relnamespace::regnamespace, :'staged'), format('GRANT SELECT, INSERT, UPDATE ON %s TO %I', c.oid::regclass, :'staged')
  FROM pg_extension JOIN pg_class AS c ON c.oid = ANY (extconfig) \gexec
SELECT 'available' FROM pg_available_extensions WHERE name = :'name';
