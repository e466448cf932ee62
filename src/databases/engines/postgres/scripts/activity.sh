# The owner of a database can change its defaults, which must not apply to the admin who reads its activity.
# Without a conversion, a statement in another database's encoding cannot make the reading fail.
export PGAPPNAME=p2p-activity PGCLIENTENCODING=SQL_ASCII PGCONNECT_TIMEOUT=5
export PGOPTIONS='-c search_path=pg_catalog -c role=none -c client_min_messages=error -c statement_timeout=4s -c lock_timeout=1s -c jit=off -c work_mem=32MB -c standard_conforming_strings=on -c pg_stat_statements.track=none -c log_min_duration_statement=-1 -c log_min_error_statement=panic'
