/* Servers with a manifest of their own, as users who do not use the key `database` run them. */

export const POSTGRES_PROGRAM = {
  'manifest.json': `{
  "name": "postgres", "version": "15.18", "user": "postgres",
  "exec": {
    "command": "./start.sh", "env": { "PGDATA": "{data}/main", "PGPORT": "{port}", "PASSWORD": "{file:password}" },
    "files": { "password": "{secret:password}" }
  },
  "ports": { "sql": 5432 }, "permissions": { "net": true }, "secrets": ["password"],
  "stopSignal": "SIGINT", "stopTimeoutMs": 30000
}
`,
  'start.sh': `#!/bin/sh
PATH=$PATH:/usr/lib/postgresql/15/bin
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  initdb --username=postgres --pwfile="$PASSWORD" --auth=scram-sha-256
fi
printf "ALTER ROLE postgres PASSWORD '%s'" "$(sed "s/'/''/g" "$PASSWORD")" |
  postgres --single -j -c exit_on_error=on -c log_min_error_statement=panic postgres > /dev/null || exit
exec postgres -h 127.0.0.1 -k "$PGDATA"
`,
}

export const REDIS_PROGRAM = {
  'manifest.json': `{
  "name": "redis", "version": "7.0.15",
  "exec": {
    "command": "redis-server",
    "args": ["--port", "{port}", "--bind", "127.0.0.1", "--dir", "{data}", "--appendonly", "yes"]
  },
  "ports": { "redis": 6379 }, "permissions": { "net": true }
}
`,
}
