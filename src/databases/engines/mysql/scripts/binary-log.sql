-- Prints "default" if the server writes a binary log, and no setting suggests that anyone reads it.
-- The server does not record the source of log_bin, so only the name of the files shows that setting.
SELECT 'default' FROM performance_schema.variables_info
WHERE variable_name IN ('binlog_expire_logs_seconds', 'binlog_expire_logs_auto_purge', 'expire_logs_days', 'max_binlog_size',
  'binlog_format', 'gtid_mode', 'server_id')
HAVING @@log_bin AND @@log_bin_basename LIKE '%/binlog' AND min(variable_source = 'COMPILED');
