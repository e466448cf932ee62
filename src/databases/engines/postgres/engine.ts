import type { DatabaseEngine, ManagedServer } from '../engine.ts'
import { script } from '../script.ts'
import { POSTGRES_ACTIVITY } from './activity.ts'
import { POSTGRES_BACKUPS } from './physical-backups.ts'
import { CONNECTION, DUMP_ALL, DUMP_SETTINGS, loadDump } from './dump.ts'
import { POSTGRES_LOG } from './log.ts'
import { POSTGRES_STAGING } from './staging.ts'
import { POSTGRES_UPGRADE } from './upgrade.ts'
import { POSTGRES_REPLICATION } from './replication.ts'

/** Parallel queries need more shared memory than a container gets by default. */
const SHARED_MEMORY_MB_MIN = 256

const SERVER: ManagedServer = {
  kind: 'postgres',
  image: { name: 'postgres', usualVersion: '17' },
  program: { command: 'postgres', version: /\(PostgreSQL\) (\d+(?:\.\d+)?)/, versions: '/usr/lib/postgresql' },
  format: { numbers: 1 },
  holds: 'tables',
  url: { scheme: 'postgresql', port: 5432, portName: 'sql' },
  database: { usual: 'app', adopted: 'postgres', variables: ['POSTGRES_DB', 'POSTGRES_USER'] },
  passwordVariables: ['POSTGRES_PASSWORD'],
  hasTwoPasswords: () => false,
  stopSignal: 'SIGINT',
  reserved: /^(port|listen_addresses|data_directory|config_file|hba_file|unix_socket_directories)$/,
  variables: (form, name) => ({
    POSTGRES_PASSWORD_FILE: '{file:admin}',
    POSTGRES_DB: name,
    ...(form === 'program' && { PGDATA: '{data}/main' }),
  }),
  defaults: (memoryMb): Record<string, string> =>
    memoryMb === 0
      ? {}
      : {
          shared_buffers: `${Math.ceil(memoryMb / 4)}MB`,
          effective_cache_size: `${Math.ceil((memoryMb * 3) / 4)}MB`,
          maintenance_work_mem: `${Math.min(1_024, Math.ceil(memoryMb / 16))}MB`,
          work_mem: `${Math.max(4, Math.floor(memoryMb / 400))}MB`,
        },
  arguments: (name, value) => ['-c', `${name}=${value}`],
  usesEntryPoint: true,
  hasLibraryDefaults: true,
  container: (memoryMb) => ({ shmMb: Math.max(SHARED_MEMORY_MB_MIN, Math.ceil(memoryMb / 4)) }),
  extensions: ['postgis', 'vector'],
  library: script('postgres/scripts/library.sh'),
  collations: script('postgres/scripts/collations.sh'),
  staging: POSTGRES_STAGING,
  replication: POSTGRES_REPLICATION,
  importAdvice: (error, service) =>
    /unsupported version|compress\w* (?:archive|with)/.test(error)
      ? `A newer pg_dump wrote it. Convert it to plain SQL with the pg_restore of that version: pg_restore --file=- FILE | p2p db import ${service}`
      : undefined,
}

export const POSTGRES: DatabaseEngine = {
  name: 'postgres',
  signs: {
    image: /^(?:postgres|postgis|pgvector|timescaledb)$/,
    command: /^(?:postgres|postmaster)$/,
    variable: /^(?:PG_MAJOR|PGDATA)$/,
    programVariable: 'PGDATA',
    dataPath: '/var/lib/postgresql/data',
    dataVariable: 'PGDATA',
    paths: /^\/var\/lib\/postgresql(?:\/|$)/,
  },
  dumps: {
    title: 'PostgreSQL (pg_dumpall)',
    facts: script('postgres/scripts/inspect.sh'),
    dump: DUMP_SETTINGS + DUMP_ALL,
    load: loadDump,
    login: `${CONNECTION}sign_in`,
    omits: 'changes to postgresql.conf',
    accounts: {
      variables: /^POSTGRES_(?:PASSWORD|USER|DB)$/,
      keptByOthers: 'its own settings and passwords',
      current: 'its superuser',
    },
  },
  servers: [SERVER],
  physical: POSTGRES_BACKUPS,
  log: POSTGRES_LOG,
  upgrade: POSTGRES_UPGRADE,
  activity: POSTGRES_ACTIVITY,
}
