/*
 * An owner upgrades three servers from 3.20 with the steps in CHANGELOG.md, while visitors write. No request may fail until
 * each project has been deployed again. Then a machine loses its power, and the database is restored to a time.
 */
import { bootServers, cutPower, type Laptop, type Server } from '../../e2e/support/ssh-servers.ts'
import assert from 'node:assert/strict'
import { installedProgram, packProgram } from '../../../scripts/install-program.ts'
import { previousRelease, RELEASE_3_20 } from '../../../scripts/previous-release.ts'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { eventually, p2pRunner } from '../../e2e/support/node-process.ts'
import { setupOf, shopOwner } from '../../e2e/support/server-shop.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { scenario } from '../support/define-scenario.ts'
import { projectFiles } from '../support/upgraded-cluster/files.ts'
import { type Entry, isConfirmed, Ledger, type Target } from '../support/upgraded-cluster/ledger.ts'

const ROWS: Target = { hostname: 'shop.example' }
const UPLOADS: Target = { hostname: 'uploads.example' }
/** The tasks of `shop` are in its database, and those of `books` begin on a node's disk. */
const QUEUES: Target[] = [
  { hostname: 'orders.example', runner: 'shop-orders' },
  { hostname: 'books.example', runner: 'books-invoices' },
]
const PRODUCTION: Target[] = [
  ROWS,
  ...QUEUES.flatMap((queue): Target[] => [
    { ...queue, action: 'task' },
    { ...queue, action: 'soon' },
  ]),
  { hostname: 'orders.example', action: 'event', runner: 'books-invoices' },
  { hostname: 'books.example', action: 'event', runner: 'shop-orders' },
]
const STAGING: Target[] = [
  { hostname: 'staging.shop.example' },
  { hostname: 'staging.orders.example', action: 'task', runner: 'shop-staging-orders' },
]
const EVERYTHING = [...PRODUCTION, UPLOADS, ...STAGING]

const SDK_SERVICES = ['shop-orders', 'shop-staging-orders', 'books-invoices']
const TASK_DATABASES = ['shop-db', 'shop-staging-db']

const DEPLOYS = [
  ['deploy', 'shop'],
  ['deploy', 'books'],
  ['deploy', 'shop', '--environment', 'staging'],
]

/** While these run, no request may fail. */
const PLANNED_STEPS = ['addInstances', 'upgrade', 'keepGrants', 'setUpAgain', 'finishSlowTasks', 'deployAgain'] as const

interface Copies {
  failures_tolerated: number
  copies: { node_id: string; role: string }[]
}

class Trial {
  readonly #servers: readonly Server[]
  readonly #laptop: Laptop
  readonly #owner: ReturnType<typeof shopOwner>
  readonly #ledger: Ledger
  readonly #ledgerPort: number
  readonly #tarball: string
  #beforeUpgradeMs = 0

  constructor(cluster: { servers: Server[]; laptop: Laptop }, ledger: Ledger, ledgerPort: number) {
    this.#servers = cluster.servers
    this.#laptop = cluster.laptop
    this.#owner = shopOwner(cluster.laptop)
    this.#ledger = ledger
    this.#ledgerPort = ledgerPort
    // Packing blocks this process, so it must be over before the first visitor.
    this.#tarball = packProgram(installedProgram(), cluster.laptop.cwd)
  }

  async openWithEarlierRelease(): Promise<void> {
    const ledger = this.#ledger
    const earlier = p2pRunner({ ...this.#laptop, command: previousRelease(RELEASE_3_20), includesStderr: true })
    await writeFolder(this.#laptop.cwd, projectFiles(1, this.#ledgerPort))
    for (const args of [setupOf(this.#servers), ...DEPLOYS]) note(`p2p ${args.join(' ')}\n${await earlier(...args)}`)
    for (const database of TASK_DATABASES)
      await earlier('db', 'shell', database, '--', '-c', 'CREATE TABLE numbers (number int)')

    await ledger.untilServed(EVERYTHING)
    assert.equal(await this.#askProductionFromStaging(), 'books-invoices')
    await eventually(
      () => this.#owner.json<ServiceBackupStatus[]>('backups'),
      (all) => all.some(({ name, last_good: good }) => name === 'shop-db' && good !== undefined),
    )

    for (const queue of QUEUES)
      for (const action of ['slow', 'slow', 'slow', 'tomorrow', 'tomorrow', 'tomorrow'] as const)
        assert.ok(isConfirmed(await ledger.send({ ...queue, action })))
    await eventually(
      async () => ledger.begun.size,
      (count) => count === QUEUES.length,
    )
    this.#beforeUpgradeMs = Date.now()
  }

  /** While the only instance of a service restarts, 3.20 holds its requests for just 15 s, and drops the events of a project without `tasks`. */
  async addInstances(): Promise<void> {
    for (const service of SDK_SERVICES) await this.#run('scale', service, '2')
  }

  async upgrade(): Promise<void> {
    await this.#show('status')

    const plan = await this.#run('upgrade', this.#tarball, '--dry-run')
    assert.match(plan, /books: .*orders\.placed/)
    assert.match(plan, /shop: .*invoices\.sent/)
    assert.match(plan, /shop-staging: calls books-invoices\/who/)
    assert.match(plan, /"p2p stop NAME --node NODE"/)

    for (const [, node = ''] of plan.matchAll(/^ +\d+\. (\S+)$/gm)) await this.#upgradeNode(node)
  }

  /** Release 3.20 closes a node's task databases first, and then waits up to 30 s for its services. */
  async #upgradeNode(node: string): Promise<void> {
    const services = await this.#owner.json<{ service: string; nodes: string[] }[]>('services')
    const local = services.filter(({ nodes }) => nodes.includes(node)).map(({ service }) => service)
    const hasTaskDatabase = TASK_DATABASES.some((database) => local.includes(database))
    const stopped = hasTaskDatabase ? SDK_SERVICES.filter((service) => local.includes(service)) : []

    for (const service of stopped) await this.#run('stop', service, '--node', node)
    await this.#run('upgrade', this.#tarball, '--node', node)
    for (const service of stopped) await this.#run('start', service, '--node', node)
  }

  async keepGrants(): Promise<void> {
    await this.#untilShown(['status'], /no admin has confirmed/)
    await this.#show('status')

    for (const project of ['shop', 'books']) {
      const [, command = ''] = /To keep them, run: +p2p (.*)/.exec(await this.#run('projects', 'allow', project)) ?? []
      await this.#run(...command.split(' '))
    }
    await this.#expectStagingApart()
  }

  async setUpAgain(): Promise<void> {
    await this.#run(...setupOf(this.#servers))
    assert.match(await this.#run(...setupOf(this.#servers)), /Nothing to change/)
    await eventually(
      () => this.#owner.attempt(['status']),
      ({ stdout }) => stdout.includes('Members') && !/^(Security|Installation) /m.test(stdout),
    )
  }

  /** One of them has been running in each project since before the upgrade. */
  async finishSlowTasks(): Promise<void> {
    const slow = this.#ledger.entries.filter(({ action }) => action === 'slow')
    assert.deepEqual(slow.flatMap(this.#runsOf), [])
    await this.#show('tasks')

    this.#ledger.releaseSlowTasks()
    await this.#ledger.check(slow)
  }

  async deployAgain(): Promise<void> {
    await writeFolder(this.#laptop.cwd, projectFiles(2, this.#ledgerPort))
    for (const args of DEPLOYS) await this.#run(...args)

    await this.#untilWhole()
    await this.#expectStagingApart()
    await this.#show('status')
    await this.#show('data', 'check')
  }

  /** The volume and staging's database have one copy each, so they may wait for the machine. */
  async loseMachine(): Promise<void> {
    const ledger = this.#ledger
    const primary = await this.#untilWhole()
    const lost = this.#servers.find(({ name }) => name === primary) as Server
    ledger.gateways = this.#servers.filter((server) => server !== lost)

    note(`Cutting the power of ${lost.name}`)
    const reconnect = await cutPower(lost)
    await ledger.untilServed(PRODUCTION)
    await this.#show('status')

    const delayed = ledger.entries.filter(({ action }) => action === 'tomorrow')
    assert.deepEqual(delayed.flatMap(this.#runsOf), [])
    for (const { task } of await this.#delayedTasks(delayed.length)) await this.#run('tasks', 'retry', task)
    await ledger.check(ledger.entries.filter(({ hostname }) => PRODUCTION.some((each) => each.hostname === hostname)))

    note(`${lost.name} returns`)
    reconnect()
    await lost.powerOn()
    await this.#untilWhole()
    ledger.gateways = this.#servers
    await ledger.untilServed(EVERYTHING)
  }

  async restoreToTimes(): Promise<void> {
    const ledger = this.#ledger
    const afterFailoverMs = Date.now()
    await ledger.untilServed([ROWS])
    await ledger.stopVisits()
    await ledger.check(ledger.entries)

    await this.#restore(afterFailoverMs)
    await this.#restore(this.#beforeUpgradeMs)

    // The tasks that were waiting at that time are back, as 3.20 has stored them.
    const delayed = ledger.entries.filter(({ action, runner }) => action === 'tomorrow' && runner === 'shop-orders')
    const runsBefore = delayed.map((entry) => ledger.runsOf(entry).length)
    for (const { task } of await this.#delayedTasks(delayed.length)) await this.#run('tasks', 'retry', task)
    await eventually(
      async () => delayed.filter((entry, index) => ledger.runsOf(entry).length === runsBefore[index]),
      ({ length }) => length === 0,
    )

    const { length: earlier } = ledger.entries
    await ledger.untilServed(EVERYTHING.filter(({ action }) => action !== 'soon'))
    await ledger.check(ledger.entries.slice(earlier))
  }

  async #restore(atMs: number): Promise<void> {
    const rows = this.#ledger.entries.filter(({ hostname }) => hostname === ROWS.hostname)
    await this.#run('backups', 'restore', 'shop-db', '--at', new Date(atMs).toISOString(), '--yes')
    await this.#untilWhole()

    await this.#ledger.check(rows.filter(({ endMs }) => endMs < atMs))
    const stored = await this.#ledger.stored(ROWS.hostname)
    assert.deepEqual(
      rows.filter(({ number, sentMs }) => sentMs > atMs && stored.has(number)),
      [],
    )
  }

  /** Waits until `p2p tasks` lists this many tasks that are due tomorrow. */
  #delayedTasks(count: number): Promise<{ task: string }[]> {
    return eventually(
      async () => {
        const { stdout } = await this.#owner.attempt(['tasks', '--state', 'waiting', '-o', 'json'])
        const tasks = JSON.parse(stdout || '[]') as { task: string; next_at_ms: number }[]
        return tasks.filter(({ next_at_ms: dueMs }) => dueMs > Date.now() + 3_600_000)
      },
      ({ length }) => length === count,
    )
  }

  async #expectStagingApart(): Promise<void> {
    await eventually(
      () => this.#askProductionFromStaging(),
      (response) => response === 'P2P_RPC_ACCESS_DENIED',
    )
    assert.equal(await this.#ledger.get('orders.example', '/ask/books-invoices'), 'books-invoices')
    assert.equal(await this.#ledger.get('staging.orders.example', '/ask/shop-orders'), 'shop-staging-orders')
  }

  #askProductionFromStaging(): Promise<string> {
    return this.#ledger.get('staging.orders.example', '/ask/books-invoices')
  }

  /** Waits until the coordinators and both databases tolerate a failure. @returns the node of the shop's primary */
  async #untilWhole(): Promise<string | undefined> {
    let status: Copies | undefined
    for (const command of [['coordinators'], ['db', 'status', 'cluster_tasks'], ['db', 'status', 'shop-db']])
      status = await eventually(
        async () => JSON.parse((await this.#owner.attempt([...command, '-o', 'json'])).stdout || '{}') as Copies,
        ({ failures_tolerated: tolerated }) => tolerated === 1,
      )
    return status?.copies.find(({ role }) => role === 'primary')?.node_id
  }

  async #untilShown(args: string[], pattern: RegExp): Promise<void> {
    await eventually(
      () => this.#owner.attempt(args),
      ({ stdout }) => pattern.test(stdout),
    )
  }

  readonly #runsOf = (entry: Entry): readonly string[] => this.#ledger.runsOf(entry)

  async #run(...args: string[]): Promise<string> {
    note(`p2p ${args.join(' ')}`)
    const output = await this.#owner.run(...args)
    console.log(output)
    return output
  }

  /** Prints a command's output, whatever its exit code. */
  async #show(...args: string[]): Promise<void> {
    const { stdout, stderr } = await this.#owner.attempt(args)
    note(`p2p ${args.join(' ')}\n${stdout}${stderr}`)
  }
}

function note(text: string): void {
  console.log(`${new Date().toISOString()} ${text}`)
}

function summaryOf(entries: readonly Entry[]): string {
  const confirmed = entries.filter(isConfirmed)
  const writes = confirmed.filter(({ action }) => action === undefined).length
  const events = confirmed.filter(({ action }) => action === 'event').length
  const longestMs = confirmed.reduce((longest, { sentMs, endMs }) => Math.max(longest, endMs - sentMs), 0)

  const requests = `${entries.length} requests, ${entries.length - confirmed.length} failed, longest wait ${longestMs} ms`
  return `${requests}, ${writes} writes, ${confirmed.length - writes - events} tasks, ${events} events`
}

scenario('upgraded-cluster', 'three servers go from 3.20 to this release without a failed request', async (cleanup) => {
  const cluster = await bootServers(cleanup, ['a', 'b', 'c'], { hasPackages: true, hasFirewall: true })
  const ledger = new Ledger(cluster.servers)
  const trial = new Trial(cluster, ledger, await ledger.listen(cleanup))
  await trial.openWithEarlierRelease()

  const { length: opened } = ledger.entries
  ledger.startVisits(EVERYTHING)
  for (const step of PLANNED_STEPS) {
    const { length: earlier } = ledger.entries
    await trial[step]()
    await ledger.settle()

    const entries = ledger.entries.slice(earlier)
    note(`${step}: ${summaryOf(entries)}`)
    assert.deepEqual(
      ledger.entries.slice(opened).filter((entry) => !isConfirmed(entry)),
      [],
    )
  }
  const planned = ledger.entries.slice(opened)
  await ledger.check(ledger.entries.filter(({ action }) => action !== 'tomorrow'))

  const { length: upgraded } = ledger.entries
  await trial.loseMachine()
  await trial.restoreToTimes()

  return `upgrade: ${summaryOf(planned)}; power cut and restores: ${summaryOf(ledger.entries.slice(upgraded))}`
})
