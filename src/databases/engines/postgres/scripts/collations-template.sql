SELECT 'UPDATE pg_database SET datcollversion = NULL WHERE datname = ''template0'''
  FROM pg_database d WHERE datname = 'template0' AND to_jsonb(d) ->> 'datcollversion' IS NOT NULL \gexec
