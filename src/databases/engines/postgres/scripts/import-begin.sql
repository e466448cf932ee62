-- Creates the staging database, and a role of the same name that has no other rights.
\ir unlogged-session.sql
\set password `printf %s "$P2P_NEW_PASSWORD"`
CREATE ROLE :"staged" LOGIN CONNECTION LIMIT 1 PASSWORD :'password';
SELECT format('GRANT SET ON PARAMETER session_replication_role TO %I', :'staged') WHERE current_setting('server_version_num')::int >= 150000 \gexec
CREATE DATABASE :"staged" OWNER :"staged" TEMPLATE template0;
\connect :staged
ALTER SCHEMA public OWNER TO :"staged";
