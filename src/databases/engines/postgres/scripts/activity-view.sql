-- Begins a query with the other processes of the server, their IDs, and whether a user may end them.
WITH activity AS (
  SELECT *, pid || '-' || left(encode(sha256(timestamptz_send(backend_start)), 'hex'), 6) AS id,
    -- A node steers its copy through the session `p2p`. A dropped role has no name.
    backend_type = 'client backend' AND (usename = 'p2p_replication' OR usename = session_user AND application_name = 'p2p') IS NOT TRUE AS can_end
  FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND backend_start IS NOT NULL)
