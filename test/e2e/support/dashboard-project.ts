import type { ApiResult, Project, Revision } from '../../../src/api/types.ts'

/* The project and the service backups of the dashboard's stub cluster. */

type BackupDetails = ApiResult<'GET /api/backups/{name}'>

const NOW_MS = Date.now()
const MIB = 2 ** 20
const hoursAgo = (hours: number): string => new Date(NOW_MS - hours * 3_600_000).toISOString()

export const PROJECT: Project = {
  name: 'tickets',
  services: ['tickets-db', 'tickets-web', 'tickets-confirmation-mailer'],
  volumes: ['db', 'uploads'],
  hosts: ['harbour.example'],
  file: 'p2p.yaml',
  source: { remote: 'git.example.org/harbour/tickets', commit: '3f0a9c1d5e7b2a4c6d8e0f1a3b5c7d9e1f2a4b6c' },
  deploy: {
    number: 12,
    state: 'failed',
    by: 'program:ci',
    at_ms: NOW_MS - 7_200_000,
    steps: [
      { service: 'tickets-db', state: 'succeeded', from: 2, generation: 3 },
      { service: 'tickets-web', state: 'failed', from: 8, generation: 9, reason: 'The release command exited with 1' },
      { service: 'tickets-confirmation-mailer', state: 'skipped', reason: 'It depends on tickets-web' },
    ],
  },
}

const REVISIONS: Revision[] = [12, 11, 10].map((number) => ({
  number,
  state: number === 12 ? 'failed' : 'succeeded',
  is_running: number === 11,
  services: PROJECT.services,
  changed_services: ['tickets-web'],
  source: { commit: `${number}c4e7b2a`, subject: 'Show the seat map before checkout' },
  by: 'program:ci',
  at_ms: NOW_MS - (13 - number) * 7_200_000,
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
      verification: { time: good.time, id: good.id, is_good: true, detail: 'The copy became healthy' },
    }),
  }
}

export const DATABASE_BACKUPS = directory('tickets-db', ['tickets-db'], [5.5, 29.5, 53.5], 'postgres')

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

export const PROJECT_ROUTES = {
  '/api/projects': { projects: [PROJECT] },
  '/api/projects/tickets/revisions': { revisions: REVISIONS },
  '/api/backups/tickets/restore-points': {
    restore_points: DATABASE_BACKUPS.backups.map((backup) => ({
      id: backup.id,
      time: backup.time,
      backups: [{ ...backup, name: 'tickets-db' }],
      missing: ['tickets_volumes'],
    })),
  },
  '/api/backups': { directories: DIRECTORIES },
  ...Object.fromEntries(DIRECTORIES.map((details) => [`/api/backups/${details.name}`, details])),
}
