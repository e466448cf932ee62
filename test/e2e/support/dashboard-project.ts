import type { ApiResult, ApiPreview, ApiProject, ApiRevision } from '../../../src/api/types.ts'

/* The project and the service backups of the dashboard's stub cluster. */

type BackupDetails = ApiResult<'GET /api/backups/{name}'>

const NOW_MS = Date.now()
const MIB = 2 ** 20
const hoursAgo = (hours: number): string => new Date(NOW_MS - hours * 3_600_000).toISOString()

const SUBJECTS = ['Show the seat map before checkout', 'Round prices to whole cents', 'Send tickets as PDF']
const RELEASE_FAILURE = 'The release command exited with 1: column "seat" of relation "orders" already exists'

const sourceOf = (number: number) => ({
  remote: 'git.example.org/harbour/tickets',
  commit: `${number}c4e7b2a5e7b2a4c6d8e0f1a3b5c7d9e1f2a4b6`,
  subject: SUBJECTS[12 - number],
})

export const PROJECT: ApiProject = {
  name: 'tickets',
  services: ['tickets-db', 'tickets-web', 'tickets-confirmation-mailer'],
  volumes: ['uploads'],
  hosts: ['harbour.example'],
  file: 'p2p.yaml',
  source: sourceOf(11),
  revision: { number: 11, source: sourceOf(11), differing_services: [] },
  deploy: { number: 12, state: 'failed', by: 'program:ci', at_ms: NOW_MS - 7_200_000, steps: [] },
}

export const STAGING: ApiProject = {
  ...PROJECT,
  name: 'tickets-staging',
  services: ['tickets-staging-db', 'tickets-staging-web'],
  hosts: ['staff.harbour.example'],
  source: sourceOf(12),
  revision: { number: 31, source: sourceOf(12), differing_services: [] },
  deploy: { number: 31, state: 'succeeded', by: 'program:ci', at_ms: NOW_MS - 9_000_000, steps: [] },
}

/** Further projects, each with a web service and a host. */
export const SITES = [
  ['timetable', 'Publish the winter timetable'],
  ['watches', 'Let the crew swap shifts'],
  ['wiki', 'Describe the refund API'],
  ['tides', 'Cache forecasts for ten minutes'],
].map(([name = '', subject], index): ApiProject => {
  const source = { remote: `git.example.org/harbour/${name}`, commit: (0x3fa91c2 * (index + 1)).toString(16), subject }
  return {
    name,
    services: [`${name}-web`],
    volumes: [],
    hosts: [`${name}.harbour.example`],
    file: 'p2p.yaml',
    source,
    revision: { number: 4, source, differing_services: [] },
    deploy: { number: 4, state: 'succeeded', by: 'program:ci', at_ms: NOW_MS - 5 ** index * 1_500_000, steps: [] },
  }
})

/** All instances are healthy, but the app is not. */
export const FAILING_ROUTE = {
  cause: 'route-regressed',
  title: 'POST /checkout is failing on harbour.example',
  subject: { kind: 'host', name: 'harbour.example' },
  hosts: ['harbour.example'],
  impact: 'site-degraded',
  headline: 'POST /checkout is failing on harbour.example',
  detail:
    "Since revision 11, it fails 94 % of the time (was 0 %). TypeError: Cannot read properties of undefined (reading 'cents')",
  remedy: 'Fix the error, or return to the previous revision: p2p rollback tickets',
}

const revision = (number: number): ApiRevision => ({
  number,
  state: number === 12 ? 'failed' : 'succeeded',
  ...(number === 12 && { failures: [{ service: 'tickets-web', message: RELEASE_FAILURE }] }),
  is_running: number === 11,
  services: PROJECT.services,
  changed_services: ['tickets-web'],
  built_services: ['tickets-web'],
  source: sourceOf(number),
  by: 'program:ci',
  at_ms: NOW_MS - (13 - number) * 7_200_000,
  ended_at_ms: NOW_MS - (13 - number) * 7_200_000 + number * 4_000,
})

const ROLLBACK: ApiResult<'GET /api/projects/{project}/rollback'> = {
  revision: revision(10),
  prunes: true,
  plan: {
    project: PROJECT.name,
    services: PROJECT.services.map((service) => ({
      service,
      from_version: '1.8.0',
      to_version: '1.8.0',
      changes:
        service === 'tickets-web'
          ? [
              { path: 'artifact', from: '9f8e7d6c5b4a', to: '0a1b2c3d4e5f' },
              { path: 'env.CURRENCY', from: 'EUR', to: 'CHF' },
            ]
          : [],
      nodes: [],
      incompatible: [],
      refusals: [],
      warnings: [],
    })),
    comparison: [
      {
        kind: 'code',
        service: 'tickets-web',
        subject: 'Code',
        current: '11c4e7b Round prices',
        after: '10c4e7b Send tickets as PDF',
        takes_back: 'The commit 11c4e7b is withdrawn',
      },
      { kind: 'variable', service: 'tickets-web', subject: 'Variable CURRENCY', current: 'EUR', after: 'CHF' },
    ],
    unlisted: [],
    warnings: [],
    refusals: [],
  },
}

export function restorePlan({ into }: { into?: string }): ApiResult<'POST /api/restores/plan'> {
  const warnings = ['Warning: tickets_volumes was not backed up together with 5b1d0c05, so it gets its nearest backup']
  return {
    backups: { 'tickets-db': '5b1d0c05' },
    services: into === undefined ? PROJECT.services : STAGING.services,
    summary:
      into === undefined
        ? 'The changes of the last 2 d are lost in tickets-db, tickets_volumes'
        : `All data in ${into}-db, ${into}_volumes is replaced with data of tickets that is 2 d old`,
    consequences: ['The backups of 5b1d0c05 have IDs of their own', ...warnings],
    warnings,
  }
}

/** What the project's services have logged, oldest first. */
export const PROJECT_LINES = [
  ['tickets-db', 'checkpoint complete: wrote 214 buffers (1.3%); 0 WAL file(s) added, 0 removed, 1 recycled'],
  ['tickets-web', 'POST /orders 201 in 38 ms'],
  ['tickets-confirmation-mailer', 'sent the tickets of order 48213'],
].map(([service, message = ''], index) => ({
  timestamp: new Date(NOW_MS - 3 + index).toISOString(),
  node_id: 'worker-berlin-1',
  level: 'INFO',
  logger_name: `Service.${service}`,
  message,
  seq: 1_000_000 + index,
}))

function directory(name: string, services: string[], hours: number[], format: BackupDetails['format']): BackupDetails {
  const backups = hours.map((age) => ({
    id: `5b1d0c${String(Math.floor(age)).padStart(2, '0')}`,
    time: hoursAgo(age),
    format,
    size_bytes: (900 - age) * MIB,
    added_bytes: 14 * MIB,
  }))
  const [good] = backups
  return {
    name,
    services,
    ...(name.startsWith(PROJECT.name) && { project: PROJECT.name }),
    node_id: 'worker-berlin-1',
    has_data: true,
    format,
    operations: [],
    backups,
    group: [],
    ...(good && {
      settings: { to: 's3:https://s3.example.org/backups' },
      last_good: good,
      latest_recoverable: good.time,
      next_run: hoursAgo(-18.5),
      verification: { time: good.time, id: good.id, is_good: true, detail: 'The temporary server became healthy' },
    }),
  }
}

export const DATABASE_BACKUPS = {
  ...directory('tickets-db', ['tickets-db'], [5.5, 29.5, 53.5], 'postgres'),
  recoverable: [{ from: hoursAgo(53.5), to: hoursAgo(0) }],
}

/** One directory with good backups, one whose last backup failed, and one without any. */
const DIRECTORIES: BackupDetails[] = [
  DATABASE_BACKUPS,
  {
    ...directory('tickets_volumes', PROJECT.services.slice(1), [53.5], 'files'),
    failure: { time: hoursAgo(5.5), reason: 'The destination is full' },
    late_since: hoursAgo(29.5),
  },
  directory('payments', ['payments'], [], 'files'),
]

type DataSafety = ApiResult<'GET /api/data-safety'>['data'][number]

const SAFE_DATABASE: DataSafety = {
  name: 'tickets-db',
  kind: 'database',
  project: 'tickets',
  services: ['tickets-db'],
  has_data: true,
  state: 'safe',
  copies: { complete: 3, wanted: 3, nodes: [] },
  machine_loss: { extent: 'nothing', text: 'nothing' },
  total_loss: { extent: 'recent', text: 'the last 4 s' },
  tested_restore: { time: hoursAgo(5), is_good: true },
  risks: [],
  lacks: [],
  offers: [],
}
const ONE_COPY = {
  ...SAFE_DATABASE,
  kind: 'volume',
  state: 'at-risk',
  copies: { complete: 1, wanted: 1, nodes: [] },
} satisfies DataSafety

const DATA_SAFETY: DataSafety[] = [
  SAFE_DATABASE,
  { ...SAFE_DATABASE, name: 'tickets/tasks', kind: 'tasks', services: [], stored_in: 'tickets-db' },
  {
    ...ONE_COPY,
    name: 'tickets_volumes',
    services: PROJECT.services.slice(1),
    machine_loss: { extent: 'recent', text: 'the last 2 days' },
    total_loss: { extent: 'recent', text: 'the last 2 days' },
    risks: [
      {
        cause: 'backup-failing',
        text: 'The backups of tickets_volumes are failing, late or unavailable',
        fix: 'For the cause, run: p2p backups tickets_volumes',
      },
    ],
  },
  {
    ...ONE_COPY,
    name: 'payments',
    project: undefined,
    services: ['payments'],
    machine_loss: { extent: 'all', text: 'all' },
    total_loss: { extent: 'all', text: 'all' },
    tested_restore: undefined,
    risks: [
      {
        cause: 'no-backup',
        text: 'The data of payments is not backed up',
        fix: 'Back up payments to another machine: p2p backups set payments',
      },
    ],
  },
]

export const HOSTILE_BRANCH = 'fix/<img/src=x/onerror=window.wasRun=true>\u202e'

export const REPOSITORY: ApiResult<'GET /api/repos'>['repositories'][number] = {
  name: 'tickets',
  project: 'tickets',
  url: 'git@git.example.org:harbour/tickets.git',
  branch: 'main',
  previews: '*',
  state: 'connected',
  checked_at_ms: NOW_MS - 12_000,
  last_push: {
    ...sourceOf(12),
    branch: 'main',
    project: 'tickets',
    state: 'failed',
    revision: 12,
    at_ms: NOW_MS - 7_100_000,
  },
  preview_pushes: [],
  deploy_key: `ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI${'Example0'.repeat(5)} p2p-tickets`,
  host_keys: [`ssh-ed25519 SHA256:${'Example1'.repeat(5)}`],
  webhook_url: 'https://p2p.harbour.example:8001/api/repos/tickets/webhook',
  by: 'person:ada',
}

export const CONNECTED: ApiResult<'POST /api/repos'> = {
  repository: REPOSITORY,
  webhook_secret: 'Example2'.repeat(5),
  notes: ['Whoever can push to main now has the rights of a deploy token for tickets'],
}

export const PREVIEW: ApiPreview = {
  project: 'tickets',
  name: 'gift-cards',
  runs_as: 'tickets-preview-gift-cards',
  branch: 'gift-cards',
  state: 'ready',
  hosts: ['www.harbour.example'],
  source: { commit: '7be41d09a2', subject: 'Sell gift cards' },
  by: 'program:push',
  deployed_at_ms: NOW_MS - 7_200_000,
  expires_at_ms: NOW_MS + 6.5 * 86_400_000,
}

const HARMLESS = {
  is_offline: false,
  loses_control: false,
  stays_down: [],
  affected: [],
  pauses: [],
  data_at_risk: [],
  causes: [],
  fixes: [],
}

const ADDRESSES = ['203.0.113.11', '203.0.113.12']

export const ZONES: ApiResult<'GET /api/zones'> = {
  zones: [
    {
      zone: 'shop.example',
      provider: 'cloudflare',
      problems: [],
      notes: ['Gateway edge-3 is drained'],
      names: [
        { name: 'cdn.shop.example', state: 'ok', desired: ADDRESSES, actual: ADDRESSES, is_proxied: true },
        {
          name: 'blog.shop.example',
          state: 'conflict',
          desired: ADDRESSES,
          actual: ['198.51.100.7'],
          problem:
            'blog.shop.example points to 198.51.100.7. The cluster did not create that, and leaves it unchanged. To replace it: p2p zones adopt blog.shop.example',
        },
        {
          name: 'mail.shop.example',
          state: 'held',
          desired: ADDRESSES,
          actual: [],
          problem:
            'mail.shop.example gets no DNS records until an admin approves, because the MX record of shop.example names mail.shop.example, which would resolve to the gateways instead of 198.51.100.7. To review that: p2p zones approve mail.shop.example',
        },
      ],
    },
  ],
}

export const NODE_CHECK: ApiResult<'GET /api/node-check'> = {
  nodes: [
    { ...HARMLESS, node_id: 'worker-oslo-1' },
    {
      ...HARMLESS,
      node_id: 'worker-berlin-2',
      pauses: ['blog-web'],
      fixes: ['To avoid the pause of blog-web, deploy it with "count: 2"'],
    },
    {
      ...HARMLESS,
      node_id: 'worker-berlin-1',
      stays_down: ['shop-db', 'shop-web'],
      affected: ['shop-worker'],
      data_at_risk: [{ name: 'shop_volumes', text: 'all of shop_volumes' }],
      causes: ['Only worker-berlin-1 has the data of shop-db, shop-web'],
      fixes: ['Back up shop_volumes to another machine: p2p backups set shop_volumes --to node:worker-oslo-1'],
    },
  ],
}

export const PROJECT_ROUTES = {
  '/api/repos': { repositories: [REPOSITORY], database_versions: { postgres: '17' } },
  '/api/repos/tickets/log': {
    push: REPOSITORY.last_push,
    log: { lines: ['Checking out 12c4e7b', RELEASE_FAILURE], total: 2 },
  },
  '/api/previews': {
    previews: [PREVIEW],
    settings: [
      { project: 'tickets', hosts: ['*.harbour.example'], is_public: false, max: 10, expire_ms: 7 * 86_400_000 },
    ],
  },
  '/api/projects': { projects: [PROJECT, STAGING, ...SITES] },
  '/api/hosts/harbour.example/check': {
    findings: [{ subject: 'dns', is_fine: true, text: 'harbour.example resolves to 203.0.113.11' }],
  },
  '/api/hosts/www.harbour.example/check': {
    findings: [
      {
        subject: 'dns',
        is_fine: false,
        text: 'www.harbour.example has no DNS address record yet',
        remedy: 'Add these records to the DNS zone of harbour.example: www.harbour.example. A 203.0.113.11',
      },
    ],
  },
  '/api/projects/tickets/revisions': { revisions: [12, 11, 10].map(revision) },
  '/api/projects/tickets/rollback': ROLLBACK,
  '/api/projects/tickets-staging/revisions': { revisions: [] },
  '/api/backups/tickets/restore-points': {
    restore_points: DATABASE_BACKUPS.backups.map((backup) => ({
      id: backup.id,
      time: backup.time,
      backups: [{ ...backup, name: 'tickets-db' }],
      missing: ['tickets_volumes'],
    })),
  },
  '/api/databases/tickets-db': { version: '17.6', size_bytes: 894 * MIB, connections: 12, connections_max: 100 },
  '/api/backups': { directories: DIRECTORIES },
  '/api/data-safety': { data: DATA_SAFETY },
  ...Object.fromEntries(DIRECTORIES.map((details) => [`/api/backups/${details.name}`, details])),
}
