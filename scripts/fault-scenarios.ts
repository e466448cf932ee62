/*
 * The fault scenarios in test/faults/, which put three coordinators and a worker through one fault each. Together they take over an hour, so
 * each run takes a sample, which includes the data tests, one scenario on the virtual server and two or three applications of the gallery.
 */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { APPS, type AppName } from './gallery.ts'
import { inSample, type Shard } from './sample.ts'

/** The parts of a scenario wrap around within this many shards. */
const SHARDS = 12

/** Scenarios that are split into NAME-1, NAME-2 and so on. */
export const PART_COUNTS = {
  'interrupted-changes': 8,
  'interrupted-voter': 3,
  'interrupted-external': 4,
  'interrupted-replacement': 3,
}
const PART_SECONDS = 180
/** The shard of each first part. The other parts take the following shards. */
const FIRST_SHARDS: typeof PART_COUNTS = {
  'interrupted-changes': 4,
  'interrupted-voter': 12,
  'interrupted-external': 2,
  'interrupted-replacement': 6,
}

const ROUND_TRIP = ['container engines', 'current Docker', 'restic 0.14']
const WITH_DJANGO = [...ROUND_TRIP, 'django, psycopg2, tcpdump']

const SERVER = ['server image', 'pebble', 'curl', 'docker-registry', 'nginx, mosquitto, gunicorn, postgres']

const COPIES = [
  ...ROUND_TRIP,
  'bubblewrap',
  'nginx, mosquitto, gunicorn, postgres',
  'postgis, pgvector',
  'redis-server',
]
const SHOP = ['restic 0.14', 'bubblewrap']
const COMPOSE_SHOP = [...SHOP, 'container engines', 'current Docker', 'nginx, mosquitto, gunicorn, postgres']

/** The shard of each other scenario, its file, its approximate duration in seconds, and any parts that only it needs (scripts/parts.ts). */
const WHOLE = {
  'frozen-leader': [11, 'absent-leader', 110],
  'cut-off-leader': [2, 'absent-leader', 110],
  'predicted-loss': [5, 'predicted-loss', 220, ['restic 0.14', 'redis-server']],
  'back-to-one': [6, 'changes', 45],
  'full-disk': [11, 'machine', 70],
  'stalled-disk': [11, 'machine', 55, 'loop devices'],
  'expired-certificates': [1, 'machine', 60, 'libfaketime'],
  'wrong-clock': [2, 'machine', 60, 'libfaketime'],
  restore: ['data', 'recovery', 70],
  'restore-elsewhere': [12, 'recovery', 70],
  recover: [12, 'recovery', 55],
  'recover-all-moved': [9, 'recovery', 55],
  'emptied-etcd': [10, 'software', 55],
  'etcd-snapshot': [3, 'software', 190],
  'frozen-etcd': [17, 'software', 290],
  'old-etcd': [9, 'software', 70, 'old etcd'],
  'earlier-release': [3, 'software', 80],
  'earlier-release-elsewhere': [6, 'software', 90],
  'repeated-kills': [10, 'work-in-progress', 70],
  'acme-order': [4, 'work-in-progress', 60, 'pebble'],
  'log-flood': [3, 'work-in-progress', 70],
  singleton: [3, 'work-in-progress', 55],
  rollout: [6, 'work-in-progress', 70],
  'ca-rotation': [7, 'work-in-progress', 70],
  upgrade: [5, 'work-in-progress', 100],
  'routine-operations': [12, 'routine-operations', 130, SHOP],
  'routine-remote-database': [10, 'routine-operations', 140, SHOP],
  'routine-kills': [7, 'routine-operations', 90, SHOP],
  'routine-compose': [9, 'routine-compose', 180, COMPOSE_SHOP],
  'routine-compose-kills': [12, 'routine-compose', 130, COMPOSE_SHOP],
  'service-backups': ['data', 'service-backups', 280, ['restic 0.14', 'nginx, mosquitto, gunicorn, postgres']],
  postgres15: [8, 'round-trip', 85, [...WITH_DJANGO, 'nginx, mosquitto, gunicorn, postgres']],
  postgres18: [9, 'round-trip', 85, [...WITH_DJANGO, 'postgis, pgvector']],
  mariadb: [11, 'round-trip', 140, [...WITH_DJANGO, 'mariadb', 'python3-mysqldb']],
  mysql: [10, 'round-trip', 125, [...WITH_DJANGO, 'mariadb', 'mysql server', 'python3-mysqldb']],
  mongodb: [4, 'round-trip', 110, [...ROUND_TRIP, 'mongod', 'mongodump', 'python3-gridfs']],
  redis: [5, 'round-trip', 65, [...ROUND_TRIP, 'redis-server']],
  valkey: [7, 'round-trip', 45, [...ROUND_TRIP, 'valkey server']],
  sqlite: ['data', 'round-trip', 55, WITH_DJANGO],
  'new-server': [1, 'real-server', 900, SERVER],
  'upgraded-server': [2, 'real-server', 900, SERVER],
  'package-managers': [8, 'package-managers', 110, ['go, composer, bundler', 'uv, pip', 'bubblewrap']],
  'managed-postgres': [
    'data',
    'managed-databases',
    150,
    [...WITH_DJANGO, 'nginx, mosquitto, gunicorn, postgres', 'postgis, pgvector'],
  ],
  'managed-mariadb': ['data', 'managed-databases', 150, [...ROUND_TRIP, 'mariadb', 'python3-mysqldb']],
  'managed-mysql': ['data', 'managed-databases', 170, [...ROUND_TRIP, 'mariadb', 'mysql server', 'python3-mysqldb']],
  'imports-postgres': ['data', 'database-imports', 70, [...ROUND_TRIP, 'postgis, pgvector']],
  'imports-mariadb': ['data', 'database-imports', 50, [...ROUND_TRIP, 'mariadb']],
  'imports-mysql': ['data', 'database-imports', 80, [...ROUND_TRIP, 'mariadb', 'mysql server']],
  'imports-redis': ['data', 'database-imports', 40, [...ROUND_TRIP, 'redis-server']],
  'managed-redis': ['data', 'managed-databases', 110, [...ROUND_TRIP, 'redis-server', 'python3-redis']],
  'managed-valkey': ['data', 'managed-databases', 110, [...ROUND_TRIP, 'valkey server', 'python3-redis']],
  'copies-failover': ['data', 'database-copies', 150, COPIES],
  'copies-faults15': [13, 'database-copies', 300, COPIES],
  'copies-faults18': [16, 'database-copies', 300, COPIES],
  'copies-overlaps-postgres': [17, 'database-copies', 200, COPIES],
  'copies-overlaps-redis': [13, 'database-copies', 200, COPIES],
  'copies-overlaps-valkey': [16, 'database-copies', 200, [...COPIES, 'valkey server']],
  'copies-postgres': [14, 'database-copies', 500, COPIES],
  'copies-redis': [15, 'database-copies', 300, COPIES],
  'copies-valkey': [18, 'database-copies', 300, [...COPIES, 'valkey server']],
} satisfies Record<string, [shard: Shard, file: string, seconds: number, needs?: string | string[]]>

export type ScenarioName = keyof typeof WHOLE | AppName | `${keyof typeof PART_COUNTS}-${number}`

export interface Scenario {
  name: string
  shard: Shard
  file: string
  seconds: number
  needs?: string | string[] | undefined
}

export function partsOf(name: keyof typeof PART_COUNTS): ScenarioName[] {
  return Array.from({ length: PART_COUNTS[name] }, (_, index) => `${name}-${index + 1}` as const)
}

export const SCENARIOS: readonly Scenario[] = [
  ...Object.entries(WHOLE).map(([name, [shard, file, seconds, needs]]) => ({ name, shard, file, seconds, needs })),
  ...(Object.keys(PART_COUNTS) as (keyof typeof PART_COUNTS)[]).flatMap((whole) =>
    partsOf(whole).map((name, index) => {
      const shard = ((FIRST_SHARDS[whole] - 1 + index) % SHARDS) + 1
      return { name, shard, file: 'changes', seconds: PART_SECONDS }
    }),
  ),
  ...APPS.map(([name, { shard, seconds, standIns, parts = [] }]) => ({
    name,
    shard,
    file: standIns ? 'languages' : name.startsWith('new-') ? 'new-projects' : 'gallery',
    seconds,
    needs: standIns
      ? [name, ...parts, ...standIns.map((each) => `${each} image`), 'container engines', 'current Docker', 'curl']
      : [name, 'bubblewrap', 'restic 0.14', 'curl'],
  })),
].map((scenario) => ({
  ...scenario,
  file: globSync(`test/faults/*/${scenario.file}.test.ts`, { cwd: join(import.meta.dirname, '..') })[0]?.replaceAll(
    '\\',
    '/',
  ) as string,
}))

/** Returns the names of the parts that a scenario needs. */
export function needsOf(name: string): string[] {
  const own = SCENARIOS.find((scenario) => scenario.name === name)?.needs ?? []
  return ['etcd, etcdctl', 'network namespaces'].concat(own)
}

export function chooseScenarios(sample: number): Scenario[] {
  // Each list has shards of its own.
  const lists = Map.groupBy(SCENARIOS, (each) =>
    APPS.some(([app, { standIns }]) => app === each.name && !standIns)
      ? 'apps'
      : isOnServer(each)
        ? 'server'
        : 'faults',
  )
  return [...lists.values()].flatMap((list) => inSample(list, sample))
}

export function isOnServer({ needs }: Scenario): boolean {
  return needs === SERVER
}
