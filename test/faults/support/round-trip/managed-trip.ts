import { startEngine } from '../../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { type Cleanup, eventually, freePort, p2p, p2pRunner } from '../../../e2e/support/node-process.ts'
import { SEED } from '../../../support/seed.ts'
import type { Form, Image, Pick } from './database.ts'
import { foldersOf, loadImage } from './deployment.ts'
import type { ManagedKind } from './managed-kinds.ts'
import { ManagedProject, type Site } from './managed-project.ts'
import { awkward, inEachForm, installServer, NEVER, startPlace } from './place.ts'

const REQUEST_PAUSE_MS = 100
const LOG_CHARACTERS = 4_000

/** Takes a service with the key `database` through its life in both forms. After each step, its app must read and write. */
export async function managedTrip(cleanup: Cleanup, kind: ManagedKind): Promise<string> {
  const engine = await startEngine('docker')
  if (kind.next) installServer(kind.next.image)
  const { PATH = '', LD_LIBRARY_PATH } = kind.image.env
  const env = { PATH, ...(LD_LIBRARY_PATH && { LD_LIBRARY_PATH }) }
  const site = { ...(await startPlace(cleanup, engine, kind.image, ['w1', 'w2'], env)), gatewayPort: await freePort() }
  const ports = ['--http-port', `${site.gatewayPort}`, '--https-port', `${await freePort()}`]
  await p2pRunner(site.cli)('gateways', 'add', 'c1', ...ports)
  const trips = await inEachForm(kind.kind, ['container', 'program'], (form, pick) => travel(site, kind, form, pick))
  return `seed ${SEED}: ${trips.join('; ')}`
}

/** @returns the steps that it has taken */
async function travel(site: Site, kind: ManagedKind, form: Form, pick: Pick): Promise<string> {
  const run = p2pRunner({ ...site.cli, includesStderr: true })
  const output = p2pRunner(site.cli)
  const isRedis = ['redis', 'valkey'].includes(kind.kind)
  const isDebian = pick(false, true)
  const repository = pick(kind.repository, 'localhost/store')
  let hasSettings = pick(false, true)
  const memory = pick({}, { memory: 128 })
  const backupFlags = pick(...kind.backups)

  const containerOf = async (version: string, image: Image) => ({
    image: await loadImage(site.engine, image, `${repository}:${version}`, { isDebian }),
    container: { mounts: Object.fromEntries(foldersOf(image).map((path) => [path, path])) },
    grant: ['net', ...foldersOf(image).map((path) => `read=${path}`)].join(),
  })
  const keysOf = async ({ version, image }: { version: string; image: Image }): Promise<object> => {
    const keys = { database: `${kind.kind}:${version}`, label: { role: 'worker' }, ...memory }
    const { LD_LIBRARY_PATH } = image.env
    if (form === 'program') return { ...keys, container: false, env: { LD_LIBRARY_PATH } }
    const own = await containerOf(version, image)
    return { ...keys, ...own, ...(repository === kind.repository && { image: undefined }) }
  }

  const shop = new ManagedProject(site, form)
  let keys = await keysOf(kind)
  const deploy = (project = shop, environment = '') =>
    project.deploy({ ...keys, ...(hasSettings && { settings: kind.settings }) }, { environment })
  const checkSettings = async (): Promise<void> => {
    const [args, shown] = kind.shown
    assert.equal(shown.test(await output('db', 'shell', shop.database, '--', ...args)), hasSettings)
  }
  const check = async (project = shop): Promise<void> => {
    await project.check()
    if (!isRedis) assert.equal(await project.call('is_admin'), false)
  }
  const assertRefused = (project: ManagedProject, login: string) =>
    assert.rejects(project.call('sign_in', login), kind.refusal)
  /** @returns the numbers in the backup, and the flags that restore them */
  const backUp = async (): Promise<{ numbers: number[]; flags: string[] }> => {
    await run(
      'backups',
      'set',
      shop.database,
      '--to',
      'node:c1',
      '--cron',
      NEVER,
      ...backupFlags,
      ...(backupFlags.includes('--continuous') ? [] : ['--no-continuous']),
    )
    await run('backups', 'run', shop.database)
    if (!backupFlags.includes('--continuous')) return { numbers: shop.numbers, flags: ['--yes'] }
    await shop.write()
    // The time is rounded down to a millisecond, and must still be after the commit.
    await shop.call('read')
    return { numbers: shop.numbers, flags: ['--yes', '--at', new Date().toISOString()] }
  }
  const rotate = async (project: ManagedProject): Promise<string> => {
    const old = await project.call<string>('login')
    await underRequests(project, run('db', 'rotate', project.database))
    await assertRefused(project, old)
    return old
  }

  const steps: Record<string, () => Promise<void>> = {
    async move() {
      const status = async () =>
        (JSON.parse(await output('backups', '-o', 'json')) as { name: string; node_id?: string }[]).find(
          ({ name }) => name === shop.database,
        )?.node_id
      const target = (await eventually(status, Boolean)) === 'w1' ? 'w2' : 'w1'
      await run('move', shop.database, target)
      assert.equal(await status(), target)
    },
    async 'rotate and restore'() {
      const { numbers, flags } = await backUp()
      const old = await rotate(shop)
      await check()
      await run('backups', 'restore', shop.database, ...flags)
      shop.numbers = numbers
      await assertRefused(shop, old)
    },
    async staging() {
      const staging = new ManagedProject(site, `${form}-staging`)
      const [{ numbers, flags }] = await Promise.all([backUp(), deploy(staging, 'staging')])
      await run('backups', 'restore', shop.database, '--into', staging.database, ...flags)
      staging.numbers = numbers
      await check(staging)
      await assertRefused(staging, await shop.call('login'))
      await run('remove', staging.name, '--yes')
    },
    async 'remove and deploy'() {
      const login = await shop.call('login')
      await run('remove', shop.name, '--yes')
      await deploy()
      await check()
      assert.equal(await shop.call('login'), login)
    },
  }

  const { next, plain } = kind
  if (next)
    steps['upgrade'] = async () => {
      keys = await keysOf(next)
      const refusal = await deploy().catch(String)
      const [, command] = /p2p (data upgrade \S+ \w+)/.exec(refusal) ?? assert.fail(refusal)
      await run(...String(command).split(' '), '--yes')
      await check()
      await deploy()
      const version = await output('db', 'shell', shop.database, '--', '-Atc', 'SHOW server_version')
      assert.equal(String(Number.parseInt(version, 10)), next.version)
    }
  // Those of Redis turn its append-only file off, which must not come back with older data.
  if (isRedis)
    steps['change the settings'] = async () => {
      for (const value of hasSettings ? [false, true, false] : [true, false]) {
        hasSettings = value
        await deploy()
        await checkSettings()
        await check()
      }
    }
  steps['import'] = async () => {
    const file = `${form}.${pick('export', 'gz')}`
    await run('db', 'export', shop.database, file)
    const dump = readFileSync(join(site.cli.cwd, file))
    const { numbers } = shop
    const load = (bytes: Buffer) => {
      writeFileSync(join(site.cli.cwd, `${form}.dump`), bytes)
      return run('db', 'import', shop.database, `${form}.dump`, '--yes')
    }
    await shop.write()
    await assert.rejects(load(dump.subarray(0, dump.length / 2)), /the dump was not imported, and \S+ is unchanged/)
    await check()
    assert.match(await load(dump), isRedis ? /Imported the dump/ : /Imported 2 tables/)
    shop.numbers = numbers
  }
  if (form === 'container')
    steps['convert'] = async () => {
      const legacy = new ManagedProject(site, 'legacy')
      const { image, version } = kind
      const { url, command, ...variables } = plain
      const kept = { ...variables, ...(await containerOf(version, image)), volumes: [`db:${image.dataPath}`] }
      const app = { uses: { db: 'db:main' }, env: { DATABASE_URL: url } }
      await legacy.setSecret('password', awkward(pick, 'legacy'))
      const ports = { main: image.port }
      await legacy.deploy({ ...kept, command, ports }, { app })
      await legacy.check()
      const old = await legacy.call<string>('login')
      await legacy.deploy({ ...kept, ports, database: `${kind.kind}:${version}` })
      await legacy.check()
      await legacy.call('sign_in', old)
      await rotate(legacy)
      await legacy.check()
      await run('remove', legacy.name, '--yes')
    }

  const taken: string[] = []
  const take = async (name: string, step: () => Promise<void>): Promise<void> => {
    taken.push(name)
    await step()
      .then(() => check())
      .catch(async (error: Error) => {
        const project = { staging: `${form}-staging`, convert: 'legacy' }[name] ?? form
        const { stdout } = await p2p(['logs', project], site.cli)
        throw new Error(`After ${taken.join(', ')}: ${error.stack}\n${stdout.slice(-LOG_CHARACTERS)}`)
      })
  }
  await take('deploy', async () => {
    for (const key of ['db.password', 'db.admin-password'])
      if (pick(true, false)) await shop.setSecret(key, awkward(pick, key))
    await deploy()
    await checkSettings()
  })
  for (let left = Object.keys(steps); left.length > 0; left = left.filter((name) => !taken.includes(name))) {
    const name = pick(...(left as [string]))
    await take(name, steps[name] as () => Promise<void>)
  }
  return `${form}: ${taken.join(', ')}`
}

/** No request may fail meanwhile. */
async function underRequests(project: ManagedProject, work: Promise<unknown>): Promise<void> {
  const ended = work.then(
    () => true,
    () => true,
  )
  do await project.write()
  while (!(await Promise.race([ended, pause(REQUEST_PAUSE_MS, false)])))
  await work
}
