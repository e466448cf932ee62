SELECT pg_catalog.format('CREATE EXTENSION IF NOT EXISTS %I', name) FROM pg_catalog.pg_available_extensions
  WHERE name = ANY (:'extensions') AND installed_version IS NULL \gexec
