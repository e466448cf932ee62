/* What a cluster must hold before a feature is timed. Each input is created once for each cluster, however many features use it. */
import { randomBytes } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { eventually } from '../../test/e2e/support/node-process.ts'
import { SHOP_FILES } from './shop.ts'
import type { Site } from './site.ts'

export interface Input {
  /** The small size. */
  count: number
  unit: string
  create?: (site: Site, count: number) => Promise<unknown>
}

const IDLE = { path: 'app', command: 'sleep 100000' }
/** Half of what a service may log in a second. */
const LINES_PER_BATCH = 5_000

export const times = <T>(count: number, make: (n: number) => T): T[] => Array.from({ length: count }, (_, n) => make(n))

const named = <T>(count: number, prefix: string, make: () => T): Record<string, T> =>
  Object.fromEntries(times(count, (n) => [`${prefix}${n + 1}`, make()]))

function once<Rest extends unknown[]>(create: (site: Site, ...rest: Rest) => Promise<unknown>) {
  const created = new Set<Site>()
  return async (site: Site, ...rest: Rest): Promise<void> => {
    if (created.has(site)) return
    created.add(site)
    await create(site, ...rest)
  }
}

const input = (count: number, unit: string, create: NonNullable<Input['create']>): Input => ({
  count,
  unit,
  create: once(create),
})

const deployShop = once((site) => {
  const services = Object.fromEntries(['worker', 'typescript', 'python'].map((path) => [path, { path }]))
  return site.deploy('shop', { ...services, ...(site.hasDatabase && { db: { database: 'postgres:15' } }) }, SHOP_FILES)
})

/** An input in the project "shop". */
export const inShop = (count: number, unit: string, fill?: Input['create']): Input =>
  input(count, unit, async (site, scaled) => {
    await deployShop(site)
    await fill?.(site, scaled)
  })

const project = (name: string, count: number): Input =>
  input(count, 'services', (site, scaled) =>
    site.deploy(
      name,
      named(scaled, 'app', () => IDLE),
      { 'app/README': '' },
    ),
  )

export const FLEET = project('fleet', 5)
export const TEAM = project('team', 1)

export const NODES = input(1, 'nodes', async ({ cluster }, count) => {
  for (let n = 1; n < count; n++) await (await cluster.addWorker(`worker-${n}`, {})).event('joined')
})

export const FILES = input(300, 'files', (site, count) =>
  site.deploy(
    'site',
    { app: IDLE },
    named(count, 'app/page', () => randomBytes(2_000).toString('hex')),
  ),
)

export const VOLUME = input(300, 'files', async (site, count) => {
  const app = { ...IDLE, volumes: ['data'], env: { DATA: '{volume:data}' } }
  await site.deploy('files', { app }, { 'app/README': '' })

  const fill = `head -c ${count}0000 /dev/urandom | split -a 4 -b 10000 - $DATA/`
  await site.run('exec', 'files-app', '--', 'sh', '-c', fill)

  const destination = join(site.directory, 'backups')
  await mkdir(destination)
  await site.run('backups', 'set', 'files', '--to', destination)
})

export const VARIABLES = input(25, 'variables', async (site, count) => {
  await site.deploy('settings', { app: IDLE }, { 'app/README': '' })
  await site.run('env', 'set', 'settings', ...times(count, (n) => `SETTING_${n + 1}=value`))
})

export const SECRETS = input(200, 'secrets', async (site, count) => {
  for (let first = 0; first < count; first += 100)
    await site.http('PUT /api/secrets', { secrets: times(100, (n) => ({ name: `key-${first + n}`, value: 'hidden' })) })
})

export const TASKS = inShop(2_000, 'tasks', async (site, count) => {
  for (let queued = 0; queued < count; queued += 500) await site.call('shop-typescript/backlog', { count: 500 })
})

export const LOG_LINES = inShop(LINES_PER_BATCH, 'lines', async (site, count) => {
  for (let written = 0; written < count; written += LINES_PER_BATCH) {
    await site.call('shop-typescript/log', { count: LINES_PER_BATCH })
    await pause(600)
  }
})

export const FAILURES = inShop(4, 'failures', async (site, count) => {
  for (let n = 0; n < count; n++) await site.call('shop-worker/fail', { n }).catch(() => {})
  await eventually(
    () => site.http('GET /api/traces'),
    (body) => body.includes('has no address'),
  )
})

export const AUDIT_RECORDS = inShop(1_000, 'calls', async (site, count) => {
  for (let made = 0; made < count; made += 50) await Promise.all(times(50, (n) => site.call('shop-worker/echo', { n })))
})
