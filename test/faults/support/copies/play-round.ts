/* Plays one generated round on real machines, and checks at each step that the status predicts what happens. */
import { type Machines, NODES, type Repair } from './machines.ts'
import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { eventually } from '../../../e2e/support/node-process.ts'
import type { Ledger } from './ledger.ts'
import { followRemedies } from './remedies.ts'
import { EFFECTS, type FaultName, type Round, type Step } from './rounds.ts'

/** How long a fault lasts if nothing is expected to happen that could be waited for. */
const LASTS_MS = 10_000
const BACKLOG_BYTES_MIN = 2 ** 20
/** The status takes a backlog for a bulk load at first, so the fault only begins to count at this age. */
const BACKLOG_MS_MIN = 10_000
/** Redis and Valkey may lose no write at all to these. */
const HARMLESS = new Set<FaultName>(['clean shutdown', 'shutdown of all machines', 'slow link', 'small disk'])

export interface Stage {
  machines: Machines
  ledgers: Ledger[]
  note: (text: string) => void
}

export interface Operation {
  name: string
  run: () => Promise<unknown>
}

interface Fault {
  name: FaultName
  nodeId: string
  repair: Repair
}

/** @param copies the nodes of one database's copies, with the primary first */
export async function playRound(stage: Stage, round: Round, copies: string[], operation?: Operation): Promise<void> {
  const { machines, ledgers, note } = stage
  const leader = await machines.leader()
  const beganMs = performance.now()
  const faults: Fault[] = []
  // While an operation restarts one copy, a second one that fails may stop the writes.
  const restartsCopy = operation?.name === 'switchover' || operation?.name === 'new setting'

  const start = async ({ fault: name, target, delayMs, isBrief }: Step, isLast: boolean): Promise<void> => {
    const nodeId = target === 'leader' ? leader : (copies[target] as string)
    await pause(delayMs)
    for (const { name: earlier, nodeId: place } of faults)
      assert.ok(EFFECTS[earlier] === 'instant' || machines.has(earlier, place), `the ${earlier} on ${place} is over`)
    // No status can know of a fault that has only just begun.
    const isKnown = round.steps.slice(0, faults.length).every((step) => !step.isBrief)
    const tolerant = faults.length === 0 ? ledgers : isKnown ? await thoseTolerating(ledgers, nodeId) : []
    note(`   ${name} on ${nodeId}${isBrief ? ', briefly' : ''} (leader ${leader}, ${tolerant.length} tolerate it)`)
    const isServed = faults.length === 0 && !restartsCopy
    faults.push({ name, nodeId, repair: await machines.faults[name](nodeId) })
    if (name === 'slow link') await Promise.all(ledgers.map((ledger) => writeBacklog(ledger, nodeId, isServed)))

    const isLoss = EFFECTS[name] !== 'strain' && name !== 'shutdown of all machines'
    const gateway = NODES.find((id) => faults.every((fault) => fault.nodeId !== id)) ?? besides(nodeId)
    // A promise that was made after an earlier fault is always put to the test.
    if (isLoss && tolerant.length > 0 && !restartsCopy && (!isBrief || faults.length > 1))
      await Promise.all(tolerant.map((ledger) => ledger.untilWritable(gateway)))
    else if (isBrief || restartsCopy) await pause(isLast ? 4 * delayMs : 0)
    else if (name !== 'shutdown of all machines') await pause(LASTS_MS)
    if (!isBrief && round.steps.length > 1)
      await Promise.all(ledgers.map((ledger) => checkVerdict(ledger, faults, gateway)))
  }

  const trouble = (async () => {
    // An interrupted operation may fail, as long as no data is lost.
    const ended = operation?.run().catch(() => note(`   the ${operation.name} failed`))
    for (const step of round.steps) await start(step, step === round.steps.at(-1))
    await repairAll(stage, round, faults)
    await ended
    for (const { nodeId } of faults) await Promise.all(ledgers.map((ledger) => ledger.untilWritable(nodeId)))
  })()
  await Promise.all(ledgers.map((ledger) => ledger.appendDuring(() => trouble)))

  const accidents = faults.filter(({ name }) => !HARMLESS.has(name))
  const sincePrimary = faults.filter((_, index) =>
    faults.slice(0, index + 1).some(({ nodeId }) => nodeId === copies[0]),
  )
  const hasLostPrimary = accidents.length > 1 || accidents.some((fault) => sincePrimary.includes(fault))
  for (const ledger of ledgers) {
    // A commit is confirmed once two machines have it.
    if (faults.filter(({ name }) => name === 'emptied disk').length > 1) ledger.excuse(({ endMs }) => endMs > beganMs)
    else if (ledger.isRedis && hasLostPrimary)
      ledger.excuse(({ endMs, isOnStandby }) => endMs > beganMs && !isOnStandby)
  }
}

export function besides(...taken: string[]): string {
  return NODES.find((nodeId) => !taken.includes(nodeId)) as string
}

/** Selects the databases whose status says that writes would go on without this node. */
async function thoseTolerating(ledgers: Ledger[], nodeId: string): Promise<Ledger[]> {
  const statuses = await Promise.all(ledgers.map((ledger) => ledger.status()))
  return ledgers.filter((_, index) => {
    const { failures_tolerated: tolerated, copies = [] } = statuses[index] ?? {}
    return tolerated === 1 || copies.some((copy) => copy.node_id === nodeId && copy.writes_if_lost === 'continue')
  })
}

/** @param isServed whether nothing keeps the database from taking the writes, so that some standby must fall behind */
async function writeBacklog(ledger: Ledger, slowNodeId: string, isServed: boolean): Promise<void> {
  const { copies = [] } = (await ledger.status()) ?? {}
  // The command's end may have to cross the slow link.
  await Promise.race([ledger.writeBacklog(), pause(LASTS_MS)])
  if (!isServed || copies[0]?.node_id === slowNodeId) return
  await eventually(
    () => ledger.status(),
    (status) =>
      status?.copies.some(
        (copy) =>
          copy.node_id === slowNodeId &&
          (copy.lag_bytes ?? Infinity) > BACKLOG_BYTES_MIN &&
          (copy.lag_ms ?? Infinity) >= BACKLOG_MS_MIN,
      ) === true,
  )
}

/** The status must stop promising anything if a copy is gone, or if writes fail already. */
async function checkVerdict(ledger: Ledger, faults: readonly Fault[], gateway: string): Promise<void> {
  const lacksCopy = faults.some(({ name }) => EFFECTS[name] === 'off' || EFFECTS[name] === 'silent')
  await eventually(
    async () => ({ status: await ledger.status(), write: lacksCopy ? undefined : await ledger.append(gateway, 3_000) }),
    ({ status, write }) => status?.failures_tolerated !== 1 || write?.response === 'confirmed',
  )
}

/** Brings the machines and the network back. Everything else is left to the product and its advice. */
async function repairAll(stage: Stage, round: Round, faults: readonly Fault[]): Promise<void> {
  const isPair = round.steps.length > 1
  const disks = faults.filter(({ name }) => isPair && (name === 'small disk' || name === 'full disk'))
  const others = faults.filter((fault) => !disks.includes(fault) && EFFECTS[fault.name] !== 'instant')
  const repairs: unknown[] = []
  for (const { name, nodeId, repair } of round.repairsLastFirst ? others.toReversed() : others) {
    if (repairs.length > 0) await pause(round.steps[0]?.isBrief ? 0 : LASTS_MS)
    stage.note(`   end of the ${name} on ${nodeId}`)
    // A node is not ready before a second one has started.
    repairs.push(repair())
  }
  const freeSpace = async (): Promise<void> => {
    for (const { repair } of disks.splice(0)) await repair()
  }
  // A node may be unable to start on a full disk, so the advice cannot wait for it.
  const advised = isPair
    ? stage.ledgers.map((ledger) => followRemedies(stage, ledger, disks.length > 0 ? freeSpace : undefined))
    : []
  await Promise.all([...repairs, Promise.all(advised).then(freeSpace)])
}
