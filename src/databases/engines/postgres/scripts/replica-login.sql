\ir unlogged-session.sql
\set password `printf %s "$P2P_NEW_PASSWORD"`
SELECT 'CREATE ROLE p2p_replication' WHERE to_regrole('p2p_replication') IS NULL \gexec
ALTER ROLE p2p_replication REPLICATION LOGIN PASSWORD :'password';
SELECT pg_reload_conf();
