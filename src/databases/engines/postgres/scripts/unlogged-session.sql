-- Keeps passwords out of the server's log, and out of the statistics that apps can read.
SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_error_statement = panic;
SET track_activities = off; SET pg_stat_statements.track_utility = off;
SET default_transaction_read_only = off; SET client_min_messages = error;
