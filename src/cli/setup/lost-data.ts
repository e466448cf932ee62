import { CliError } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../output/style.ts'
import type { Session } from '../session/connect.ts'
import { followBackup } from '../session/follow/follow-backup.ts'
import { followOperation, reportOperation } from '../session/follow/follow-operation.ts'
import { type Cluster, waitFor } from './cluster.ts'
import type { Machine } from './machine.ts'
import { listDirectory, type RepairNeeds } from './repair.ts'

/** A data directory that was on a lost machine. */
export interface LostData {
  name: string
  nodeId: string
  services: readonly string[]
  hasData: boolean
  backup: { to: string; latest: string } | undefined
}

/**
 * Lists the data that the lost nodes had and their successors lack, the databases first.
 * @param successors by the name of the node
 */
export async function findLostData(
  needs: RepairNeeds,
  cluster: Pick<Cluster, 'call'>,
  successors: ReadonlyMap<string, Machine>,
): Promise<LostData[]> {
  const { deployments } = await cluster.call('GET /api/deployments')
  const { directories } = await cluster.call('GET /api/backups')
  directories.sort((a, b) => Number(a.format === 'files') - Number(b.format === 'files'))
  const found: LostData[] = []
  for (const { name, services, has_data: hasData, cover } of directories) {
    const users = deployments.filter(({ deployment }) => services.includes(deployment.service))
    // The own directory of a service with volumes is usually empty.
    if (!hasData && directories.some((other) => other.has_data && other.services.includes(name))) continue
    for (const [nodeId, machine] of successors) {
      const own = users.filter(({ data }) => data?.node_ids.includes(nodeId))
      if (own.length === 0 || own.some((status) => runsOn(status, nodeId) && machine.hasVault)) continue
      const { state, to = '', latest } = cover ?? {}
      // A disk of the lost machine may have been attached to the new one.
      const isThere = to.startsWith('/')
        ? (await listDirectory(needs, machine, `${to}/${name}`)).length > 0
        : state === 'elsewhere'
      if (state === 'elsewhere' && !isThere)
        throw new CliError(
          'P2P_CLI_USAGE',
          plain(`${machine.destination} lacks ${to}, which has the backups of ${name}. Mount it there first`),
        )
      found.push({ name, nodeId, services, hasData, backup: isThere && latest ? { to, latest } : undefined })
    }
  }
  return found
}

function runsOn({ instances }: { instances: readonly { node_id: string }[] }, nodeId: string): boolean {
  return instances.some(({ node_id: id }) => id === nodeId)
}

/**
 * Restores each directory, or lets its services start empty. It touches only data that the new node reports as missing, so a repeated run
 * never goes back to a backup again.
 * @returns what is left for the user
 */
export async function recoverData(cli: CliContext, session: Session, all: readonly LostData[]): Promise<string[]> {
  const { operations } = await session.call('GET /api/operations')
  for (const operation of operations.filter(({ kind, state }) => kind === 'restore' && state === 'running'))
    await followOperation(cli, session, operation)
  const pending = new Set(all)
  const tasks: string[] = []
  for (;;) {
    let next: { lost: LostData; service: string; group: readonly string[] } | undefined
    // A node looks for the data only when it has to start the service, which may be after the services that it depends on.
    await waitFor(cli, async () => {
      const { deployments } = await session.call('GET /api/deployments')
      for (const lost of pending) {
        const { name, nodeId, services, backup } = lost
        const users = deployments.filter(({ deployment }) => services.includes(deployment.service))
        const lacking = users.find(({ data }) => data?.lost_on?.includes(nodeId))
        const isIdle = users.every(({ deployment, job }) => deployment.is_stopped || job)
        if (lacking) next ??= { lost, service: lacking.deployment.service, group: lacking.group ?? services }
        else if (users.some((status) => runsOn(status, nodeId))) pending.delete(lost)
        else if (isIdle) {
          pending.delete(lost)
          if (backup) tasks.push(`${name} is not in use, and was not restored: p2p backups restore ${name}`)
        }
      }
      const [late] = next ? [] : pending
      return late && plain(`${late.name} cannot be restored yet. See: p2p why ${late.services[0]}`)
    })
    if (!next) return tasks
    const { lost, service, group } = next
    // A restore also starts the other directories of its group, with their backups or empty.
    const together = [...pending].filter(({ services }) => services.some((one) => group.includes(one)))
    const source = together.find(({ backup }) => backup)
    if (source) await restore(cli, session, source)
    else {
      cli.stderr.write(`Starting ${plain(group.join(', '))} without data\n`)
      const body = { from: lost.nodeId, to: lost.nodeId, without_data: true }
      await session.call('POST /api/deployments/{service}/move', { params: { service }, body })
    }
    for (const done of together) pending.delete(done)
  }
}

async function restore(cli: CliContext, session: Session, { name, nodeId: node }: LostData): Promise<void> {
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
