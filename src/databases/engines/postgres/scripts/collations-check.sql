SET synchronous_commit = local; SET lock_timeout = '5s';
\ir collations-find.sql
SELECT 'stale=' || (value || jsonb_build_object('database', current_database()))::text FROM jsonb_each(:'stale');
SELECT format('COMMENT ON COLLATION "default" IS %L', 'p2p ' || :'next_note') WHERE :'next_note'::jsonb <> :'note' AND NOT pg_is_in_recovery() \gexec
