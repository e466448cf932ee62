import { posix } from 'node:path'
import { cutText } from '../../base/cut-text.ts'
import { COPIED_SERVER, UNLOGGED_CHARACTERS_MAX, type CopiedServer } from '../contract/service-backups.ts'
import type { TaskOf } from './backup-task.ts'
import { CONNECTION, PASSWORDS, PLATFORM, REQUIRE_DATABASE } from './postgres-tools.ts'
import { COMMON, factsOf, outputOf, type ScriptRunner } from './service-script.ts'
import type { TemporaryCopy } from './temporary-copy.ts'

/* Physical copies of PostgreSQL. See ADR 42. */

/** Only `fetch` can put the log into a stream, and a temporary slot keeps that log until then. psql ignores the result of `\!`. */
export const POSTGRES_COPY = String.raw`${COMMON}${CONNECTION}
exec psql -Xqw -v ON_ERROR_STOP=1 -d postgres -o /dev/null <<'END'
SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout';
SELECT pg_create_physical_replication_slot('p2p_copy_' || pg_backend_pid(), true, true);
\! pg_basebackup --no-password --pgdata=- --format=tar --wal-method=fetch --checkpoint=fast --no-manifest </dev/null || kill $PPID
END`

const POSITION = `${COMMON}${CONNECTION}psql -XAtw -d postgres -c "SELECT 'lsn=' || pg_current_wal_lsn() - '0/0'"`

/** Describes the server for a copy that begins now. @param facts from `POSTGRES_FACTS` */
export async function describeServer(
  run: ScriptRunner,
  facts: Partial<Record<string, string>>,
  signal: AbortSignal,
): Promise<CopiedServer> {
  const { lsn } = await factsOf(run, { title: 'The query of the server', line: POSITION, signal })
  const { data = '', pgdata = '', major_version: major } = facts
  const path = data === '' ? '' : posix.relative(data, pgdata)
  const numbers = { major_version: Number(major), lsn: Number(lsn) }
  return COPIED_SERVER.parse({ ...facts, ...unloggedIn(facts), ...numbers, path })
}

/** @param facts from `POSTGRES_FACTS` */
export function unloggedIn({ unlogged }: Partial<Record<string, string>>): Pick<CopiedServer, 'unlogged'> {
  return unlogged === undefined ? {} : { unlogged: cutText(unlogged, UNLOGGED_CHARACTERS_MAX) }
}

/** For scripts that run while the server does not. A program that sets no PGDATA has it where the original had. */
const LOCATE = String.raw`${COMMON}
if [ -z "$PGDATA" ]; then
  [ -n "$P2P_DATA" ] || { echo 'ERROR: the container has no PGDATA' >&2; exit 1; }
  control=$(find "$P2P_DATA/" -maxdepth 4 -name pg_control | head -n 1)
  if [ -n "$control" ]; then PGDATA=$(dirname "$(dirname "$control")"); else PGDATA=$P2P_DATA/$P2P_BACKUP_PATH; fi
fi
own() { [ "$(id -u)" != 0 ] || chown -R "$(stat -c %u:%g global/pg_control)" .; }
`

/**
 * Another service keeps its own settings, because the original's may name its archive. The changes for the recovery are undone by `FINISH`.
 * With `hot_standby`, a lowered `max_connections` would abort it. Nobody else can reach the loopback interface of a private network.
 */
const UNPACK = String.raw`${LOCATE}${PLATFORM}
refuse() { echo "ERROR: the backup is a physical copy from $1, but this is $2. Restore it $3. A backup with --logical fits others too" >&2; exit 1; }
[ "$platform" = "$P2P_BACKUP_PLATFORM" ] || refuse "$P2P_BACKUP_PLATFORM" "$platform" 'with the same kind of image and processor'
[ -n "$P2P_DATA" ] || major=$(postgres --version 2>/dev/null | sed -n 's/^[^0-9]*\([0-9]*\).*/\1/p')
[ -z "$major" ] || [ "$major" = "$P2P_BACKUP_VERSION" ] || refuse "PostgreSQL $P2P_BACKUP_VERSION" "version $major" 'with the same major version'
mkdir -p "$PGDATA/p2p-own"; cd "$PGDATA"; chmod 700 .
[ -z "$P2P_IS_OTHER_SERVICE" ] || for file in *.conf *.crt *.key *.pem; do [ ! -f "$file" ] || mv "$file" p2p-own; done
find . -mindepth 1 -maxdepth 1 ! -name p2p-own -exec rm -rf {} +
tar -xf -; cat >/dev/null
for file in p2p-own/*; do [ ! -f "$file" ] || mv -f "$file" .; done
touch postgresql.auto.conf; cp -p postgresql.auto.conf p2p-own
printf '%s\n' '' 'hot_standby = off' 'archive_mode = off' "synchronous_standby_names = ''" >>postgresql.auto.conf
if [ -n "$P2P_BACKUP_IS_APART" ] && [ -f pg_hba.conf ]; then
  cp -p pg_hba.conf p2p-own; echo 'host all all 127.0.0.1/32 trust' >pg_hba.conf; cat p2p-own/pg_hba.conf >>pg_hba.conf
fi
own`

/**
 * With a time as its target, PostgreSQL replays everything before the first later commit, and DROP DATABASE deletes its files before it commits.
 * This prints the positions of the transactions that ended on either side of the time, as arithmetic expressions.
 */
const AROUND_TARGET = String.raw`TZ=UTC LC_ALL=C PATH=/usr/lib/postgresql/$(cat PG_VERSION)/bin:$PATH pg_waldump --path=pg_wal --rmgr=Transaction \
  --timeline="$(sed -n 's/^START TIMELINE: //p' backup_label)" --start="$(sed -n 's/^START WAL LOCATION: \([^ ]*\).*/\1/p' backup_label)" |
  awk -v target="$P2P_BACKUP_TARGET" -v last=0 '/desc: (COMMIT|ABORT|PREPARE)/ && match($0, /[0-9]+-[0-9]+-[0-9]+ [0-9:]+\.[0-9]+/) {
    time = substr($0, RSTART, RLENGTH)
    match($0, /lsn: [0-9A-F\/]+/); split(substr($0, RSTART + 5, RLENGTH - 5), half, "/")
    position = "(0x" half[1] "<<32)+0x" half[2]
    if (time > target) { print last, position; exit }
    last = position
  }'`

/**
 * The copy's own segments are complete, which the log's last one may not be. Recovery stops after them and after the last commit before the
 * target. If that is unknown, it gets the time, and fails unless it reaches it. It reads that before it knows any abbreviation of a time zone.
 */
const ADD_LOG = String.raw`${LOCATE}cd "$PGDATA"; mkdir p2p-log
tar -xof - -C p2p-log; cat >/dev/null
for file in pg_wal/*; do rm -f "p2p-log/$(basename "$file")"; done
file=$(ls pg_wal | grep -E '^[0-9A-F]{24}$' | tail -n 1)
end=$(((0x$(echo "$file" | cut -c 9-16) << 32) + (0x$(echo "$file" | cut -c 17-24) + 1) * $(wc -c <"pg_wal/$file")))
find p2p-log -type f -exec sh -c 'mv "$@" pg_wal' sh {} +
rmdir p2p-log; touch recovery.signal
stop="recovery_target_time = '$P2P_BACKUP_TARGET+00'" inclusive=on
set -- $({ ${AROUND_TARGET}; } 2>/dev/null)
if [ $# = 2 ] && [ $(($2)) -ge $end ]; then
  [ $(($1)) -lt $end ] || end=$(($1 + 1))
  stop=$(printf "recovery_target_lsn = '%X/%X'" $((end >> 32)) $((end & 0xffffffff))) inclusive=off
fi
printf '%s\n' "recovery_target = ''" "recovery_target_lsn = ''" "recovery_target_name = ''" "recovery_target_xid = ''" "recovery_target_time = ''" \
  "$stop" "recovery_target_inclusive = $inclusive" 'recovery_target_action = promote' \
  'recovery_target_timeline = current' "restore_command = 'false'" "recovery_end_command = ''" >>postgresql.auto.conf
own`

/** Its input sets the passwords of another service. The superuser gets the service's password, as after a dump. */
const FINISH = String.raw`${COMMON}${CONNECTION}
own=$PGUSER usual=$PGHOST PGUSER=$P2P_BACKUP_SUPERUSER
[ ! -f "$PGDATA/p2p-own/pg_hba.conf" ] || PGHOST=127.0.0.1
until [ "$(psql -XAtw -d postgres -c 'SELECT pg_is_in_recovery()' 2>&1 </dev/null)" = f ]; do
  grep -q '^ready' "$PGDATA/postmaster.pid" && { psql -Xw -d postgres -c '' </dev/null; }
  [ -f "$PGDATA/postmaster.pid" ] || { echo 'The server has exited' >&2; exit 1; }
  sleep 1
done
[ "$(psql -XAtw -d postgres -c 'SELECT system_identifier FROM pg_control_system()' </dev/null)" = "$P2P_BACKUP_SYSTEM" ] ||
  { echo "ERROR: the service has started another database than the one in $PGDATA. Set PGDATA" >&2; exit 1; }
[ -z "$P2P_IS_OTHER_SERVICE" ] || { ${REQUIRE_DATABASE}; }
tick=$(printf '\140')
{
  echo "SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_error_statement = panic; SET default_transaction_read_only = off;"
  cat
  echo "SELECT format('CREATE ROLE %I', :'own') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'own')" '\gexec'
  echo 'ALTER ROLE :"own" SUPERUSER LOGIN;'
  [ -z "$PGPASSWORD" ] || printf '%s\n' '\set password '"$tick"'printf %s "$PGPASSWORD"'"$tick" "ALTER ROLE :\"own\" PASSWORD :'password';"
  echo 'CHECKPOINT;'
} | psql -Xqw -v ON_ERROR_STOP=1 -v own="$own" -d postgres
PGUSER=$own PGHOST=$usual psql -Xw -d postgres -c '' </dev/null
for file in "$PGDATA"/p2p-own/*; do mv -f "$file" "$PGDATA"; done
rmdir "$PGDATA/p2p-own"`

/** Formats a time as pg_waldump does, so that the two can be compared as text. */
function serverTime(time: string): string {
  const [seconds = '', fraction = ''] = time.replace('T', ' ').replace('Z', '').split('.')
  return `${seconds}.${fraction.padEnd(6, '0').slice(0, 6)}`
}

export interface CopySource {
  task: Pick<TaskOf<'stage'>, 'directory' | 'id' | 'format' | 'load' | 'server' | 'tables' | 'replay'>
  isOtherService: boolean
  read(): AsyncIterable<Uint8Array>
  /** Returns the segments to replay, as a tar archive, and when to stop. Returns undefined if the copy is all that is needed. */
  openLog(): Promise<{ segments: AsyncIterable<Uint8Array>; target: string } | undefined>
  signal: AbortSignal
}

/**
 * Unpacks a physical copy into a temporary copy of a service, and lets that recover. It is left running.
 * @param isApart whether the copy has a network of its own
 */
export async function recoverCopy(copy: TemporaryCopy, source: CopySource, isApart: boolean): Promise<void> {
  const { task, isOtherService, signal } = source
  const { server } = task
  if (!server) throw new Error(`Snapshot ${task.id} has lost the tags that describe its server. Restore it with restic`)
  const env = {
    P2P_IS_OTHER_SERVICE: isOtherService ? '1' : '',
    P2P_BACKUP_IS_APART: isApart ? '1' : '',
    P2P_BACKUP_PATH: server.path,
    P2P_BACKUP_PLATFORM: server.platform,
    P2P_BACKUP_SUPERUSER: server.superuser,
    P2P_BACKUP_SYSTEM: server.system_id,
    P2P_BACKUP_VERSION: String(server.major_version),
  }
  const run: ScriptRunner = (script) => copy.run({ ...script, env: { ...env, ...script.env } })
  const log = await source.openLog()
  let passwords = ''
  if (isOtherService) {
    await copy.start(true, signal)
    const line = `${COMMON}${CONNECTION}await psql -Xw -d postgres -c 'SELECT 1'\n${PASSWORDS}`
    passwords = await outputOf(run, { title: 'The query of the accounts', line, signal })
    await copy.stop()
  }
  await run({ title: 'Unpacking the copy', line: UNPACK, input: source.read(), signal })
  if (log) {
    const target = { P2P_BACKUP_TARGET: serverTime(log.target) }
    await run({ title: 'Unpacking the log', line: ADD_LOG, env: target, input: log.segments, signal })
  }
  await copy.start(true, signal, { skipsHealthCheck: true })
  async function* input(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(passwords)
  }
  await copy.whileRunning(run({ title: 'The recovery', line: FINISH, input: input(), signal }))
}
