/*
 * The fault scenarios in test/faults/, which put three coordinators and a worker through one fault each. Together they take over an hour, so
 * each commit runs a sample, which includes two applications of the gallery.
 */
import { APPS, type AppName } from './gallery.ts'
import { sample } from './sample.ts'

const FAULTS_ONE_IN = 7
const APPS_PER_COMMIT = 2

/** Scenarios that are split into NAME-1, NAME-2 and so on. */
export const PART_COUNTS = {
  'interrupted-changes': 8,
  'interrupted-voter': 3,
  'interrupted-external': 4,
  'interrupted-replacement': 3,
}
const PART_SECONDS = 180

const ROUND_TRIP = ['container engines', 'current Docker', 'restic 0.14']
const WITH_DJANGO = [...ROUND_TRIP, 'django, psycopg2, tcpdump']

const SHOP = ['restic 0.14', 'bubblewrap']
const COMPOSE_SHOP = [...SHOP, 'container engines', 'current Docker', 'nginx, mosquitto, gunicorn, postgres']

/** The file of each other scenario, its approximate duration in seconds, and any parts that only it needs (scripts/parts.ts). */
const WHOLE = {
  'frozen-leader': ['absent-leader', 110],
  'cut-off-leader': ['absent-leader', 110],
  'back-to-one': ['changes', 45],
  'full-disk': ['machine', 70],
  'stalled-disk': ['machine', 55, 'loop devices'],
  'expired-certificates': ['machine', 60, 'libfaketime'],
  'wrong-clock': ['machine', 60, 'libfaketime'],
  restore: ['recovery', 70],
  'restore-elsewhere': ['recovery', 70],
  recover: ['recovery', 55],
  'recover-all-moved': ['recovery', 55],
  'emptied-etcd': ['software', 55],
  'etcd-snapshot': ['software', 190],
  'frozen-etcd': ['software', 290],
  'old-etcd': ['software', 70, 'old etcd'],
  'earlier-release': ['software', 80],
  'earlier-release-elsewhere': ['software', 90],
  'repeated-kills': ['work-in-progress', 70],
  'acme-order': ['work-in-progress', 60, 'pebble'],
  'log-flood': ['work-in-progress', 70],
  singleton: ['work-in-progress', 55],
  rollout: ['work-in-progress', 70],
  'ca-rotation': ['work-in-progress', 70],
  upgrade: ['work-in-progress', 100],
  'routine-operations': ['routine-operations', 130, SHOP],
  'routine-remote-database': ['routine-operations', 140, SHOP],
  'routine-kills': ['routine-operations', 90, SHOP],
  'routine-compose': ['routine-compose', 180, COMPOSE_SHOP],
  'routine-compose-kills': ['routine-compose', 130, COMPOSE_SHOP],
  'service-backups': ['service-backups', 240, ['restic 0.14', 'nginx, mosquitto, gunicorn, postgres']],
  postgres15: ['round-trip', 85, [...WITH_DJANGO, 'nginx, mosquitto, gunicorn, postgres']],
  postgres18: ['round-trip', 85, [...WITH_DJANGO, 'postgis, pgvector']],
  mariadb: ['round-trip', 140, [...WITH_DJANGO, 'mariadb', 'python3-mysqldb']],
  mysql: ['round-trip', 125, [...WITH_DJANGO, 'mariadb', 'mysql server', 'python3-mysqldb']],
  mongodb: ['round-trip', 110, [...ROUND_TRIP, 'mongod', 'mongodump', 'python3-gridfs']],
  redis: ['round-trip', 65, [...ROUND_TRIP, 'redis-server']],
  valkey: ['round-trip', 45, [...ROUND_TRIP, 'valkey server']],
  sqlite: ['round-trip', 55, WITH_DJANGO],
} satisfies Record<string, [file: string, seconds: number, needs?: string | string[]]>

export type ScenarioName = keyof typeof WHOLE | AppName | `${keyof typeof PART_COUNTS}-${number}`

export interface Scenario {
  name: string
  file: string
  seconds: number
  needs?: string | string[] | undefined
}

export function partsOf(name: keyof typeof PART_COUNTS): ScenarioName[] {
  return Array.from({ length: PART_COUNTS[name] }, (_, index) => `${name}-${index + 1}` as const)
}

export const SCENARIOS: readonly Scenario[] = [
  ...Object.entries(WHOLE).map(([name, [file, seconds, needs]]) => ({ name, file, seconds, needs })),
  ...(Object.keys(PART_COUNTS) as (keyof typeof PART_COUNTS)[])
    .flatMap(partsOf)
    .map((name) => ({ name, file: 'changes', seconds: PART_SECONDS })),
  ...APPS.map(([name, { seconds }]) => ({
    name,
    file: 'gallery',
    seconds,
    needs: [name, 'bubblewrap', 'restic 0.14', 'curl'],
  })),
].map((scenario) => ({ ...scenario, file: `test/faults/${scenario.file}.test.ts` }))

/** Returns the names of the parts that a scenario needs. */
export function needsOf(name: string): string[] {
  const own = SCENARIOS.find((scenario) => scenario.name === name)?.needs ?? []
  return ['etcd, etcdctl', 'network namespaces'].concat(own)
}

export function chooseScenarios(commit: string): Scenario[] {
  const { apps = [], faults = [] } = Object.groupBy(SCENARIOS, ({ name }) =>
    APPS.some(([app]) => app === name) ? 'apps' : 'faults',
  )
  return [...sample(apps, Math.floor(APPS.length / APPS_PER_COMMIT), commit), ...sample(faults, FAULTS_ONE_IN, commit)]
}
