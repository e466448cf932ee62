-- Prints the costliest queries, and the counters that a later reading passes back as :earlier.
SELECT current_database() AS own, NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_stat_statements') AS is_elsewhere \gset
\if :is_elsewhere
  \connect postgres
\endif
SELECT coalesce(min(extnamespace::regnamespace::text), '') AS schema,
  count(*) > 0 AND current_setting('shared_preload_libraries') LIKE '%pg_stat_statements%' AS is_enabled
FROM pg_extension WHERE extname = 'pg_stat_statements' \gset
\if :is_enabled
  WITH totals AS (
    SELECT to_hex(queryid) AS id, min(left(query, 1024) COLLATE "C") AS query, sum(calls) AS calls, round(sum(total_exec_time)::numeric, 1) AS total_ms
    FROM :schema.pg_stat_statements(true) JOIN pg_database ON pg_database.oid = dbid
    -- Quick queries of the catalogs, and those of the admin's checks and backups and of the task queue, would crowd out the queries of a quiet app.
    WHERE (datname = :'own' OR datname NOT IN ('postgres', 'p2p_tasks') AND NOT datistemplate) AND calls > 0
      AND (mean_exec_time >= 100 OR query !~ '(FROM|JOIN) (pg_catalog\.|pg_(roles|class|database|collation|extension|stat_))|^SELECT \$1 \|\| ')
      AND (mean_exec_time >= 10 OR userid = datdba OR pg_get_userbyid(userid) <> session_user)
    GROUP BY queryid ORDER BY 4 DESC LIMIT 5000
  ), costliest AS (
    SELECT totals.*, calls - coalesce((value ->> 0)::numeric, 0) AS recent_calls, total_ms - coalesce((value ->> 1)::numeric, 0) AS recent_ms
    -- Counters that have fallen were reset, so all of their present value is recent.
    FROM totals LEFT JOIN jsonb_each(:'earlier') ON key = id AND (value ->> 0)::numeric <= calls AND (value ->> 1)::numeric <= total_ms
    WHERE query IS NOT NULL ORDER BY recent_ms DESC, total_ms DESC LIMIT 10
  )
  SELECT 'queries=' || to_json(ARRAY(SELECT to_json(costliest) FROM costliest))
  UNION ALL SELECT 'counters=' || coalesce(jsonb_object_agg(id, ARRAY[calls, total_ms])::text, '{}') FROM totals;
\else
  \echo untracked=true
\endif
