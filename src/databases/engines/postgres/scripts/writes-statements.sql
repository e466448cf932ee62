-- Prints how many rows each statement has written, in any database. No statement's text leaves the server.
SELECT coalesce(min(extnamespace::regnamespace::text), '') AS schema,
  count(*) > 0 AND current_setting('shared_preload_libraries') LIKE '%pg_stat_statements%' AS is_enabled
FROM pg_extension WHERE extname = 'pg_stat_statements' \gset
\if :is_enabled
  SELECT 'tracked' WHERE current_setting('compute_query_id', true) IS DISTINCT FROM 'off';
  SELECT format('statement s%s.%s %s', dbid, to_hex(queryid), sum(rows)) FROM :schema.pg_stat_statements(true)
  WHERE rows > 0 AND (query IS NULL OR EXISTS (
    SELECT FROM regexp_matches(query, '\m(?:insert\s+into|(?<!(?:for|key|do|then)\s)update|delete\s+from|merge\s+into)\M\s*(?:only\s+)?(?:(?:"[^"]*"|\w+)\.)*"?(\w*)', 'gi') AS target
    WHERE target[1] !~* :'locks'))
  GROUP BY dbid, queryid LIMIT :counters_max + 1;
\endif
