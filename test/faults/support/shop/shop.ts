import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { globSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { RESTIC, SANDBOX } from '../../../../scripts/parts.ts'
import type { TestEngine } from '../../../e2e/support/engine.ts'
import { type Cleanup, eventually, freePort, makeHome, p2p } from '../../../e2e/support/node-process.ts'
import { Journal } from './journal.ts'
import { type Edition, Project } from './project.ts'
import { ShimNode } from './shim-node.ts'
import { Visitors } from './visitors.ts'

export type NodeName = 'c1' | 'w1' | 'w2'

export interface ShopOptions {
  /** Runs the shop from a Compose file. The engine must have its image. */
  engine?: TestEngine | undefined
  /** Keeps the database on another node than the site. */
  isDatabaseRemote?: boolean
  /** The size of the uploads. */
  megabytes: number
}

export type Shop = Awaited<ReturnType<typeof openShop>>

/** Deploys the shop to two workers behind a coordinator that is the gateway. Every node runs under its shim, and programs in a sandbox. */
export async function openShop(cleanup: Cleanup, { engine, isDatabaseRemote = false, megabytes }: ShopOptions) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const project = new Project(cwd)
  const journal = new Journal(join(project.notes, 'journal'))
  const port = await freePort()
  const httpPort = await freePort()
  const PATH = [RESTIC.oldest, process.env['PATH'], SANDBOX].join(delimiter)
  const start = (name: NodeName, values: object): ShimNode => {
    const config = home.config(name, { bind_address: '127.0.0.1', rate_limit_enabled: false, ...values })
    return new ShimNode(cleanup, config, { cwd, env: { PATH } })
  }
  const c1 = start('c1', { port, coordinator_mode: true })
  await c1.ready()
  const worker = {
    coordinator_addresses: [`127.0.0.1:${port}`],
    ...(engine && { container_engine: `unix://${engine.socketPath}` }),
  }
  const nodes = {
    c1,
    w1: start('w1', { ...worker, port: await freePort() }),
    w2: start('w2', { ...worker, port: await freePort() }),
  }
  const places: Record<'db' | 'web', NodeName> = { db: isDatabaseRemote ? 'w2' : 'w1', web: 'w1' }
  const env = engine && { DOCKER_HOST: `unix://${engine.socketPath}`, XDG_CACHE_HOME: join(cwd, 'cache') }
  const attempt = (args: string[], input?: string) =>
    p2p(args, { cwd, ...(env && { env }), ...(input !== undefined && { input }) })

  const shop = {
    nodes,
    places,
    project,
    journal,
    directory: cwd,
    isCompose: engine !== undefined,
    isDatabaseRemote,
    visitors: new Visitors(httpPort),
    /** Whether a command that fails is repeated, as an operator would after a crash. */
    isPersistent: false,

    run: async (args: string[], input?: string): Promise<string> => {
      const { code, stdout, stderr } = await eventually(
        () => attempt(args, input),
        // A new secret starts a rollout, which the next deploy must wait for.
        (result) => result.code === 0 || !(shop.isPersistent || /P2P_DEPLOY_BUSY/.test(result.stdout + result.stderr)),
      )
      assert.equal(code, 0, `p2p ${args.join(' ')}\n${stdout}${stderr}`)
      return stdout
    },

    async deploy(changes: Partial<Edition>, ...flags: string[]): Promise<void> {
      project.edition = { ...project.edition, ...changes }
      if (engine) flags.push('--grant', project.writeCompose())
      else project.writePrograms(places)
      if (!engine && changes.key) await shop.run(['secrets', 'set', 'shop/key'], changes.key)
      await shop.run(['deploy', 'shop', '--healthy-for', '1s', '--deadline', '2m', ...flags])
    },

    /** Waits until each service has exactly one process, with the current version, secret and grant, and the site responds. */
    settled: async (): Promise<void> => {
      await Promise.all(Object.values(nodes).map((node) => node.ready()))
      const expected = ['db', 'web', 'worker'].map((service) => [service, project.settingsOf(service)])
      await eventually(
        async () => ({ expected, running: journal.running().map(({ service, settings }) => [service, settings]) }),
        ({ running }) => isDeepStrictEqual(running, expected),
      )
      await eventually(
        () => shop.visitors.ask('/uploads'),
        ({ status }) => status === 200,
      )
    },
  }
  cleanup.after(() => shop.visitors.leave())

  await Promise.all([nodes.w1.ready(), nodes.w2.ready()])
  await shop.run(['login', '--credential-file', join(cwd, 'data/c1/operator.json')])
  await shop.run(['gateways', 'add', 'c1', '--http-port', `${httpPort}`, '--https-port', `${await freePort()}`])
  const flags = engine ? ['--label', 'node=w1', '--host', 'proxy=shop.example'] : []
  await shop.deploy({ key: project.edition.key }, ...flags)
  await shop.run(['backups', 'set', 'shop', '--to', 'node:c1', '--cron', '0 0 29 2 *', '--no-continuous'])
  await shop.settled()
  await shop.visitors.ask('/list')
  const [latest = ''] = globSync(join(cwd, 'data/w1/services/**/latest'))
  await addUploads(dirname(latest), megabytes)
  return shop
}

export async function addUploads(directory: string, megabytes: number): Promise<void> {
  for (let i = 0; i < megabytes; i++) await writeFile(join(directory, `photo-${i}`), randomBytes(2 ** 20))
}
