/* Asks the coordinator where the data of lost nodes comes back from, and starts what it says. */
import { CliError } from '../../../base/errors.ts'
import type { RepairPlan, RepairRequest } from '../../../backups/contract/restores.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { Session } from '../../../client/session/connect.ts'
import { followBackup } from '../../../client/session/follow/follow-backup.ts'
import { followOperation, reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { type Cluster, waitFor } from './cluster.ts'
import type { Machine } from './machine.ts'
import { listDirectory } from './repair.ts'
import type { SetupNeeds } from './connections.ts'

type Lost = RepairPlan['directories'][number]

/** The coordinator's plan, and the request that repeats it. */
export interface DataRepair extends RepairPlan {
  request: RepairRequest
}

/** @param successors by the name of the node */
export async function planDataRepair(
  needs: SetupNeeds,
  cluster: Pick<Cluster, 'call'>,
  successors: ReadonlyMap<string, Machine>,
): Promise<DataRepair> {
  const request = { nodes: [...successors.keys()], mounted: [] as string[] }
  const first = await cluster.call('POST /api/repairs/plan', { body: request })
  for (const { name, node_id: nodeId, backup_directory: path } of first.directories) {
    const machine = successors.get(nodeId) as Machine
    if (path && (await listDirectory(needs, machine, `${path}/${name}`)).length > 0) request.mounted.push(name)
  }
  return { request, ...(await cluster.call('POST /api/repairs/plan', { body: request })) }
}

/**
 * Carries out a plan that the user has confirmed. The coordinator is asked again before each step, so a repeated run never goes back to a
 * backup again, and nothing loses more than the plan has said.
 * @returns what is left for the user
 */
export async function repairData(cli: CliContext, session: Session, confirmed: DataRepair): Promise<string[]> {
  const { operations } = await session.call('GET /api/operations')
  for (const operation of operations.filter(({ kind, state }) => kind === 'restore' && state === 'running'))
    await followOperation(cli, session, operation)
  const keyOf = ({ name, node_id: nodeId }: Lost): string => `${nodeId}/${name}`
  const pending = new Map(confirmed.directories.map((lost) => [keyOf(lost), lost.source]))
  for (;;) {
    let left: Lost[] = []
    await waitFor(cli, async () => {
      const { directories } = await session.call('POST /api/repairs/plan', { body: confirmed.request })
      left = directories.filter((lost) => pending.has(keyOf(lost)))
      // This may pass, because a new leader has not heard from every node at first.
      const changed = left.find((lost) => lost.source !== 'failover' && lost.source !== pending.get(keyOf(lost)))
      if (changed) return plain(`The plan for ${changed.name} has changed since you confirmed it. Now: ${changed.text}`)
      const late = left.some(({ state }) => state === 'due') ? undefined : left.find(({ state }) => state === 'waiting')
      return late && plain(`${late.name} cannot be repaired yet. See: p2p why ${late.service}`)
    })
    const next = left.find(({ state }) => state === 'due')
    if (!next) return left.flatMap(taskOf)
    // A restore also starts the other directories of its group, with their backups or empty.
    const together = left.filter((lost) => lost.node_id === next.node_id && next.group.includes(lost.service))
    const backup = together.find(({ source }) => source === 'backup')
    if (next.source === 'standby') await promote(cli, session, next)
    else if (backup) await restore(cli, session, backup)
    else {
      cli.stderr.write(`Starting ${plain(next.group.join(', '))} without data\n`)
      const body = { from: next.node_id, to: next.node_id, without_data: true }
      await session.call('POST /api/deployments/{service}/move', { params: { service: next.service }, body })
    }
    for (const done of [next, ...together]) pending.delete(keyOf(done))
  }
}

function taskOf({ name, service, source, advice }: Lost): string | [] {
  if (advice) return `${name} is stopped, and has no primary. Run p2p start ${service}. ${advice}`
  if (source !== 'backup') return []
  return `Restore ${name}, which ${service} needs before it next runs: p2p backups restore ${name}`
}

async function promote(cli: CliContext, session: Session, { service, node_id: lost }: Lost): Promise<void> {
  cli.stderr.write(`Promoting a standby of ${plain(service)}\n`)
  const params = { service }
  await session.call('POST /api/databases/{service}/failover', { params, body: { accept_loss: true } })
  await waitFor(cli, async () => {
    const [primary] = (await session.call('GET /api/deployments/{service}', { params })).replication?.copies ?? []
    const isDone = primary?.state === 'serving' && primary.node_id !== lost
    return isDone ? undefined : plain(`No standby of ${service} has taken over yet. See: p2p db status ${service}`)
  })
}

async function restore(cli: CliContext, session: Session, { name, node_id: node }: Lost): Promise<void> {
  cli.stderr.write(`Restoring ${plain(name)}\n`)
  const scan = await session.call('POST /api/backups/{name}/scan', { params: { name }, body: { node } })
  if ((await followBackup(cli, session, name, scan)).state !== 'failed') {
    const { backups, consequences } = await session.call('POST /api/restores/plan', { body: { name, node } })
    for (const line of consequences) cli.stderr.write(`${plain(line)}\n`)
    const started = await session.call('POST /api/restores', { body: { name, node, backups } })
    if ((await reportOperation(cli, session, started, { output: 'table' })) === 0) return
  }
  throw new CliError('P2P_CLI_TOOL_FAILED', plain(`${name} has not been restored. See: p2p backups ${name}`))
}
