/*
 * Rows in PostgreSQL name objects in Garage, on machines whose power cuts discard unsynced writes. The seed chooses the order of the events, their
 * machines, and the step at which a restore loses one. P2P_TEST_ROUNDS repeats the events. The test believes only what the commands print.
 */
import { type Machines, NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { z } from 'zod'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import type { OPERATION } from '../../../src/deploy/contract/operation-schemas.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { fc } from '../../support/fast-check.ts'
import { SEED } from '../../support/seed.ts'
import { keyOf, type Order, PhotoShop, POSTGRES } from '../support/copies/photo-shop.ts'
import { INSTALLED_GARAGE } from '../support/copies/uploads.ts'
import { scenario } from '../support/define-scenario.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)
const EVENTS = { cutOne, cutAll, replaceDisk, rewindWithCut }
const ROUND = fc.record({
  events: fc.shuffledSubarray(Object.values(EVENTS), { minLength: Object.keys(EVENTS).length }),
  nodeId: fc.constantFrom(...NODES),
  step: fc.nat(100),
})
/** `eventually` gives up sooner than the next interim backup is due. */
const WAITS_MAX = 5

type Operation = z.infer<typeof OPERATION>

interface Stage {
  machines: Machines
  shop: PhotoShop
  nodeId: string
  step: number
}

scenario('rows-and-uploads', 'no row loses its object without a word', async (cleanup) => {
  const PATH = `${POSTGRES.image.env['PATH']}:${INSTALLED_GARAGE.env.PATH}`
  const servers = [{ ...POSTGRES.image, env: { ...POSTGRES.image.env, PATH } }, INSTALLED_GARAGE]
  const machines = await startMachines(cleanup, servers, { hasEngines: false, losesUnsynced: true })
  const shop = new PhotoShop(machines)
  const destination = join(machines.cli.cwd, 'nas')
  mkdirSync(destination)

  const play = async (event: (stage: Stage) => Promise<void>, choice = { nodeId: 'c', step: 0 }): Promise<void> => {
    note(`${event.name} with ${JSON.stringify(choice)}, after ${shop.orders.length} orders`)
    await event({ machines, shop, ...choice })
    await shop.check()
  }

  try {
    await machines.run('backups', 'default', '--to', destination)
    await shop.open()
    for (const event of [rewind, cutOne, grow]) await play(event)

    for (const { events, ...choice } of fc.sample(fc.noBias(ROUND), ROUNDS))
      for (const event of events) {
        await play(event, choice)
        await Promise.all([shop.ledger.whole(), shop.uploads.whole()])
      }

    await play(loseAllServers)
  } catch (error) {
    console.log(machines.logs(), JSON.stringify([await machines.get('/api/backups'), await lastRestore(machines)]))
    throw error
  }
  return `seed ${SEED}: ${shop.orders.length} orders`
})

function cutOne({ machines, shop, nodeId }: Stage): Promise<void> {
  return whileSelling(shop, () => machines.faults['power cut'](nodeId))
}

function cutAll({ machines, shop }: Stage): Promise<void> {
  return whileSelling(shop, () => machines.cutAll())
}

function replaceDisk({ machines, shop, nodeId }: Stage): Promise<void> {
  return whileSelling(shop, () => machines.faults['emptied disk'](nodeId))
}

/** The fault comes right after a confirmed order. */
function whileSelling(shop: PhotoShop, fault: () => () => unknown): Promise<void> {
  return shop.busy(async () => {
    await shop.takeOrders(6)
    await fault()()
    await shop.takeOrders(3)
  })
}

function grow({ machines, shop }: Stage): Promise<void> {
  return shop.busy(async () => {
    await machines.leader()
    await shop.deploy(3)
    await Promise.all([shop.ledger.whole(), shop.uploads.whole()])
  })
}

function rewind(stage: Stage): Promise<void> {
  return undoDamage(stage, (command) => stage.machines.run(...command))
}

/** A restore that fails must leave the rows as they were. It is then repeated. */
function rewindWithCut(stage: Stage): Promise<void> {
  const { machines, shop, nodeId, step } = stage
  return undoDamage(stage, async (command) => {
    const rows = await shop.rows()
    const earlier = await lastRestore(machines)
    const attempt = machines.attempt(...command)
    const reached = await patiently(
      () => lastRestore(machines),
      (found) =>
        found !== undefined && found.id !== earlier?.id && found.steps[step % found.steps.length]?.state !== 'waiting',
    )
    await machines.faults['power cut'](nodeId)()

    const ended = await patiently(
      () => lastRestore(machines),
      (found) => found !== undefined && found.state !== 'running',
    )
    await attempt
    note(`cut at "${reached?.steps[step % reached.steps.length]?.title}": ${ended?.message}`)
    if (ended?.state === 'succeeded') return ended.steps.flatMap(({ notes = [] }) => notes).join('\n')

    assert.deepEqual(await shop.rows(), rows)
    await Promise.all([machines.leader(), shop.ledger.whole(), shop.uploads.whole()])
    return machines.run(...command)
  })
}

/** Deletes and overwrites photos and rows, and returns to a time before that. @param restore resolves to what the user is told */
async function undoDamage({ machines, shop }: Stage, restore: (command: string[]) => Promise<string>): Promise<void> {
  await shop.takeOrders(6)
  await patiently(
    () => machines.attempt('backups', 'run', 'shop'),
    ({ code }) => code === 0,
  )
  const backedUp = shop.orders.slice(-6)
  const [unwanted, ...victims] = backedUp.slice(0, 3) as [Order, ...Order[]]
  await damage(shop, unwanted, 'DELETE')
  await shop.ledger.sql(`DELETE FROM numbers WHERE number = ${unwanted.number}`)
  shop.orders = shop.orders.filter((order) => order !== unwanted)

  const atMs = await shop.busy(async () => {
    await shop.takeOrders(6)
    victims.push(...shop.orders.slice(-2))
    const nowMs = Date.now()
    await shop.takeOrders(4)
    return nowMs
  })
  for (const [index, victim] of victims.entries()) await damage(shop, victim, index % 2 === 0 ? 'DELETE' : 'PUT')
  await shop.ledger.sql('DELETE FROM numbers WHERE number % 3 = 0')

  const told = await restore(['backups', 'restore', 'shop', '--at', new Date(atMs).toISOString(), '--yes'])
  note(told)
  const rows = await shop.rows()
  const [, unknownSince = ''] = /cannot know of an object that was uploaded between (\S+)/.exec(told) ?? []
  const intact: Order[] = []

  for (const order of shop.orders) {
    const { number, sentMs, uploadedMs, confirmedMs = Infinity } = order
    const photo = await shop.photo(number)
    const facts = JSON.stringify({ ...order, atMs, photo })
    if (confirmedMs < atMs) assert.ok(rows.has(number), `the row is lost: ${facts}`)
    if (sentMs > atMs) assert.ok(!rows.has(number) && photo === 'missing', `it is too new: ${facts}`)

    assert.notEqual(photo, 'different', facts)
    const wasToldOf = victims.includes(order) && !backedUp.includes(order) && uploadedMs >= Date.parse(unknownSince)
    if (uploadedMs < atMs || rows.has(number)) assert.ok(photo === 'intact' || wasToldOf, `lost silently: ${facts}`)
    if (photo === 'intact') intact.push(rows.has(number) ? order : { number, sentMs, uploadedMs })
  }

  const isNamed = /perhaps before it: (.*)/.exec(told)?.[1]?.includes(`"${keyOf(unwanted.number)}"`)
  assert.ok(isNamed || (await shop.photo(unwanted.number)) === 'missing', 'a deleted photo is back without a word')
  shop.orders = intact
}

async function damage({ uploads }: PhotoShop, { number }: Order, method: 'DELETE' | 'PUT'): Promise<void> {
  await eventually(
    () => uploads.send('a', method, `/${keyOf(number)}`, method === 'PUT' ? { body: Buffer.alloc(100) } : {}),
    ({ status }) => status === 200 || status === 204,
  )
}

/** The coordinator's backup is older than the bucket's, which only the schedule has made. */
async function loseAllServers({ machines, shop }: Stage): Promise<void> {
  const restoreCoordinator = await machines.backUpCoordinator()
  await shop.takeOrders(6)
  const orderedMs = Date.now()
  await patiently(
    () => machines.get<ServiceBackupStatus>('/api/backups/shop-files'),
    (status) => status?.last_good?.is_interim === true && Date.parse(status.last_good.time) > orderedMs,
  )
  await shop.takeOrders(3)

  await restoreCoordinator()
  const { stderr } = await machines.attempt('recovery', 'confirm', '--yes')
  const [, advice = ''] = /p2p (recovery confirm .*)/.exec(stderr) ?? assert.fail(stderr)
  await machines.run(...advice.split(' '), '--yes')

  await eventually(
    () => machines.attempt('why', 'shop-db'),
    ({ stdout }) => stdout.includes('deploy or push shop again'),
  )
  const told = await shop.deploy(1, 'a')
  note(told)

  const [, since = ''] = /lacks any object that was uploaded after (\S+),/.exec(told) ?? assert.fail(told)
  assert.ok(Date.parse(since) > orderedMs)
  shop.orders = shop.orders.filter(({ uploadedMs }) => uploadedMs < Date.parse(since))

  // The database has its own, shorter window.
  const rows = await shop.rows()
  for (const order of shop.orders)
    if (order.uploadedMs > orderedMs - 60_000 && !rows.has(order.number)) delete order.confirmedMs
}

async function lastRestore({ get }: Machines): Promise<Operation | undefined> {
  return (await get<{ operations: Operation[] }>('/api/operations'))?.operations.find(({ kind }) => kind === 'restore')
}

async function patiently<T>(ask: () => Promise<T>, isEnough: (answer: T) => boolean): Promise<T> {
  for (let wait = 1; ; wait++) {
    try {
      return await eventually(ask, isEnough)
    } catch (error) {
      if (wait === WAITS_MAX) throw error
    }
  }
}

function note(text: string): void {
  console.log(`${new Date().toISOString()} ${text}`)
}
