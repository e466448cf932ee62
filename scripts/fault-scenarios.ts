/* The fault scenarios in test/faults/. Most of them put three coordinators and a worker through one fault. */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import {
  APPS,
  type AppName,
  type Form,
  FORMS,
  type JourneyName,
  JOURNEYS,
  standInsOf,
  TEMPLATE_IMAGES,
  type TemplateName,
} from './gallery.ts'

const ROUND_TRIP = ['container engines', 'current Docker', 'restic 0.14']
const WITH_DJANGO = [...ROUND_TRIP, 'django, psycopg2, tcpdump']

const SERVER = ['server image', 'pebble', 'curl', 'docker-registry', 'nginx, mosquitto, gunicorn, postgres']

const POSTGRES_COPIES = [...ROUND_TRIP, 'bubblewrap', 'nginx, mosquitto, gunicorn, postgres']
const COPIES = [...POSTGRES_COPIES, 'postgis, pgvector', 'redis-server']
const SHOP = ['restic 0.14', 'bubblewrap']
const COMPOSE_SHOP = [...SHOP, 'container engines', 'current Docker', 'nginx, mosquitto, gunicorn, postgres']

/** The file of each other scenario, and any parts that only it needs (scripts/parts.ts). */
const WHOLE = {
  'frozen-leader': ['absent-leader'],
  'cut-off-leader': ['absent-leader'],
  'predicted-loss': ['predicted-loss', ['restic 0.14', 'redis-server']],
  'back-to-one': ['changes'],
  'interrupted-changes': ['changes'],
  'interrupted-voter': ['changes'],
  'interrupted-external': ['changes'],
  'interrupted-replacement': ['changes'],
  'full-disk': ['machine'],
  'stalled-disk': ['machine', 'loop devices'],
  'expired-certificates': ['machine', 'libfaketime'],
  'wrong-clock': ['machine', 'libfaketime'],
  restore: ['recovery'],
  'restore-elsewhere': ['recovery'],
  recover: ['recovery'],
  'recover-all-moved': ['recovery'],
  'emptied-etcd': ['software'],
  'etcd-snapshot': ['software'],
  'frozen-etcd': ['software'],
  'old-etcd': ['software', 'old etcd'],
  'earlier-release': ['software'],
  'earlier-release-elsewhere': ['software'],
  'repeated-kills': ['work-in-progress'],
  'acme-order': ['work-in-progress', 'pebble'],
  'log-flood': ['work-in-progress'],
  singleton: ['work-in-progress'],
  rollout: ['work-in-progress'],
  'ca-rotation': ['work-in-progress'],
  upgrade: ['work-in-progress'],
  breakages: ['breakages', ['bubblewrap', 'new-django', 'dokuwiki', 'php-sqlite3', 'rails']],
  'hung-instances': ['hung-instances', ['bubblewrap', 'nginx, mosquitto, gunicorn, postgres']],
  incidents: ['incidents', 'nginx, mosquitto, gunicorn, postgres'],
  'routine-operations': ['routine-operations', SHOP],
  'routine-remote-database': ['routine-operations', SHOP],
  'routine-kills': ['routine-operations', SHOP],
  'routine-compose': ['routine-compose', COMPOSE_SHOP],
  'routine-compose-kills': ['routine-compose', COMPOSE_SHOP],
  'service-backups': ['service-backups', ['restic 0.14', 'nginx, mosquitto, gunicorn, postgres']],
  postgres15: ['round-trip', [...WITH_DJANGO, 'nginx, mosquitto, gunicorn, postgres']],
  postgres18: ['round-trip', [...WITH_DJANGO, 'postgis, pgvector']],
  mariadb: ['round-trip', [...WITH_DJANGO, 'mariadb', 'python3-mysqldb']],
  mysql: ['round-trip', [...WITH_DJANGO, 'mariadb', 'mysql server', 'python3-mysqldb']],
  mongodb: ['round-trip', [...ROUND_TRIP, 'mongod', 'mongodump', 'python3-gridfs']],
  redis: ['round-trip', [...ROUND_TRIP, 'redis-server']],
  valkey: ['round-trip', [...ROUND_TRIP, 'valkey server']],
  sqlite: ['round-trip', WITH_DJANGO],
  'new-server': ['real-server', SERVER],
  'upgraded-server': ['real-server', SERVER],
  'upgraded-cluster': [
    'upgraded-cluster',
    [...SHOP, 'systemd-nspawn', 'sshd, sudo', 'nginx, mosquitto, gunicorn, postgres'],
  ],
  'package-managers': ['package-managers', ['go', 'composer, bundler', 'uv, pip', 'bubblewrap']],
  'managed-postgres': [
    'managed-databases',
    [...WITH_DJANGO, 'nginx, mosquitto, gunicorn, postgres', 'postgis, pgvector'],
  ],
  'managed-mariadb': ['managed-databases', [...ROUND_TRIP, 'mariadb', 'python3-mysqldb']],
  'managed-mysql': ['managed-databases', [...ROUND_TRIP, 'mariadb', 'mysql server', 'python3-mysqldb']],
  'imports-postgres': ['database-imports', [...ROUND_TRIP, 'postgis, pgvector']],
  'imports-mariadb': ['database-imports', [...ROUND_TRIP, 'mariadb']],
  'imports-mysql': ['database-imports', [...ROUND_TRIP, 'mariadb', 'mysql server']],
  'imports-redis': ['database-imports', [...ROUND_TRIP, 'redis-server']],
  'managed-redis': ['managed-databases', [...ROUND_TRIP, 'redis-server', 'python3-redis']],
  'managed-valkey': ['managed-databases', [...ROUND_TRIP, 'valkey server', 'python3-redis']],
  'bucket-faults': ['bucket-copies', [...ROUND_TRIP, 'bubblewrap', 'garage']],
  'bucket-returns': ['bucket-copies', [...ROUND_TRIP, 'bubblewrap', 'garage']],
  'bucket-changes': ['bucket-copies', [...ROUND_TRIP, 'bubblewrap', 'garage', 'old garage']],
  'bucket-power': ['bucket-copies', [...ROUND_TRIP, 'bubblewrap', 'garage', 'loop devices']],
  'bucket-power-containers': ['bucket-copies', [...ROUND_TRIP, 'bubblewrap', 'garage', 'loop devices']],
  'bucket-backups': ['bucket-backups', [...ROUND_TRIP, 'bubblewrap', 'garage']],
  'rows-and-uploads': ['rows-and-uploads', [...POSTGRES_COPIES, 'garage', 'loop devices']],
  'shared-tasks': ['shared-tasks', POSTGRES_COPIES],
  'task-ledger': ['task-ledger', POSTGRES_COPIES],
  'confirmed-writes': ['confirmed-writes', POSTGRES_COPIES],
  'copies-failover': ['database-copies', POSTGRES_COPIES],
  'copies-faults15': ['database-copies', COPIES],
  'copies-faults18': ['database-copies', COPIES],
  'copies-overlaps-postgres': ['database-copies', COPIES],
  'copies-overlaps-redis': ['database-copies', COPIES],
  'copies-overlaps-valkey': ['database-copies', [...COPIES, 'valkey server']],
  'copies-postgres': ['database-copies', COPIES],
  'copies-redis': ['database-copies', COPIES],
  'copies-valkey': ['database-copies', [...COPIES, 'valkey server']],
} satisfies Record<string, [file: string, needs?: string | string[]]>

export type ScenarioName =
  | keyof typeof WHOLE
  | Exclude<AppName, JourneyName>
  | `${JourneyName | 'app-settings'}-${Form}`
  | `template-${TemplateName}`

/**
 * Combinations that only `test:explore` and P2P_TEST_SCENARIOS=all run. Each names two scenarios of the default run: one with its steps, and
 * one with its software or layout.
 */
export const VARIANTS: Partial<Record<ScenarioName, [sameSteps: ScenarioName, sameSubject: ScenarioName]>> = {
  'copies-faults15': ['copies-faults18', 'copies-overlaps-postgres'],
  'copies-valkey': ['copies-redis', 'copies-overlaps-valkey'],
  'managed-redis': ['managed-valkey', 'copies-redis'],
  'managed-mariadb': ['managed-mysql', 'mariadb'],
  'frozen-leader': ['cut-off-leader', 'frozen-etcd'],
  'earlier-release': ['earlier-release-elsewhere', 'back-to-one'],
  'routine-operations': ['routine-remote-database', 'routine-compose'],
  'routine-compose-kills': ['routine-kills', 'routine-compose'],
  wordpress: ['dokuwiki', 'template-wordpress'],
  'notes-chi': ['notes-django', 'templ-container'],
  'notes-spring': ['notes-django', 'spring-boot-container'],
  'wagtail-container': ['flask-container', 'wagtail-program'],
  'fastapi-container': ['flask-container', 'fastapi-program'],
  'flask-program': ['wagtail-program', 'flask-container'],
  'streamlit-program': ['wagtail-program', 'streamlit-container'],
  'spring-boot-program': ['quarkus-program', 'spring-boot-container'],
  'quarkus-container': ['spring-boot-container', 'quarkus-program'],
  'pocketbase-container': ['templ-container', 'pocketbase-program'],
  'templ-program': ['pocketbase-program', 'templ-container'],
}

export interface Scenario {
  name: string
  file: string
  needs?: string | string[] | undefined
}

function journeyOf(name: JourneyName, form: Form): Scenario {
  const app = JOURNEYS[name]
  // Both forms run in the namespaces of test/e2e/support/engine.ts.
  const needs = [name, 'container engines', 'current Docker', 'bubblewrap', 'gitea for repositories', 'curl']

  if (form === 'container') needs.push('docker-registry', ...standInsOf(app).map((each) => `${each} image`))
  if (form === 'program' && app.usesPostgres) needs.push('nginx, mosquitto, gunicorn, postgres')
  if (app.needsChromium) needs.push('chromium')

  return { name: `${name}-${form}`, file: 'journeys', needs }
}

export const ALL_SCENARIOS: readonly Scenario[] = [
  ...Object.entries(WHOLE).map(([name, [file, needs]]) => ({ name, file, needs })),
  ...(Object.keys(JOURNEYS) as JourneyName[]).flatMap((name) => FORMS.map((form) => journeyOf(name, form))),
  ...FORMS.map((form) => ({ ...journeyOf('flask', form), name: `app-settings-${form}`, file: 'app-settings' })),
  ...APPS.filter(([name]) => !(name in JOURNEYS)).map(([name, { standIns }]) => ({
    name,
    file: standIns ? 'languages' : name.startsWith('new-') ? 'new-projects' : 'gallery',
    needs: standIns
      ? [name, ...standIns.map((each) => `${each} image`), 'container engines', 'current Docker', 'curl']
      : [name, 'bubblewrap', 'restic 0.14', 'curl'],
  })),
  ...Object.entries(TEMPLATE_IMAGES).map(([name, images]) => ({
    name: `template-${name}`,
    file: images.length > 0 ? 'image-templates' : 'npm-templates',
    needs: [
      'bubblewrap',
      'restic 0.14',
      'curl',
      ...(images.length > 0 ? ['container engines', 'current Docker'] : [`${name} packages`]),
      ...images.map((each) => `${each} image`),
      ...(name === 'gitea' ? [name] : []),
    ],
  })),
].map((scenario) => ({
  ...scenario,
  file: globSync(`test/faults/*/${scenario.file}.test.ts`, { cwd: join(import.meta.dirname, '..') })[0]?.replaceAll(
    '\\',
    '/',
  ) as string,
}))

export const SCENARIOS = ALL_SCENARIOS.filter(
  ({ name }) => !(name in VARIANTS) || process.env['P2P_TEST_SCENARIOS'] === 'all',
)

/** Returns the names of the parts that a scenario needs. */
export function needsOf(name: string): string[] {
  const own = ALL_SCENARIOS.find((scenario) => scenario.name === name)?.needs ?? []
  return ['etcd, etcdctl', 'network namespaces'].concat(own)
}

export function isOnServer({ needs }: Scenario): boolean {
  return needs === SERVER
}
