import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { destinationOf, unloggedNotes } from '../contract/service-backups.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { groupPlans } from '../../deploy/plan/move-group.ts'
import { holdsData, refusal } from './data-directories.ts'
import { type DataDirectory, dataDirectories } from '../../deploy/coordinator/data-directories.ts'
import { laggingText, latestOf, switchOffText } from './plan-restore.ts'
import { periodOf } from './recoverable.ts'
import { withBuiltBundle } from '../../builds/coordinator/build-results.ts'
import type { DataStepNeeds } from './data-steps.ts'
import { type StepContext, type StepRunner, stepsOf } from '../../deploy/coordinator/operations/operation.ts'
import type { RecoveredDirectory } from './data-actions.ts'

type Context = StepContext<'recover'>
type Part = RecoveredDirectory & { nodeId: NodeId }

/**
 * Restores lost data within a deploy. Loading a backup needs the service's code, which was lost too, so the new versions are first deployed
 * stopped. They stay stopped if anything fails, and the rollouts that follow start them. Repeating any part is harmless.
 */
export function recoverStep(needs: DataStepNeeds): StepRunner<'recover'> {
  const { state, reconciler, backups, holds, mover } = needs
  return {
    async run({ directories, mayStartEmpty }, context) {
      const { id, by } = context.operation()
      const notes: string[] = []
      await context.until(() => reconciler.hasHeardFromNodes())
      const wanted = await stillWanted(needs, directories, context)
      if (wanted.length === 0) return { state: 'succeeded', notes }
      await deployStopped(needs, context)
      const users = wanted.flatMap(({ name }) => directoryOf(needs, name).services)
      await holds.place(users, { operation: id, by, reason: 'its data is being restored' })
      const parts = withNodes(needs, wanted)
      for (const { name, nodeId } of parts) mover.checkPlace(name, { to: nodeId })
      for (const { name, nodeId } of await withBackups(needs, parts, { mayStartEmpty, notes }, context))
        notes.push(...(await restore(needs, name, nodeId, context)))
      const left = parts.flatMap(({ name, nodeId }) => directoryOf(needs, name).nodes.filter((old) => old !== nodeId))
      const offline = left.filter((nodeId) => !reconciler.reports().has(nodeId))
      notes.push(...[...new Set(offline)].map(switchOffText))
      for (const { name, nodeId } of parts) await mover.place(name, { to: nodeId })
      // Otherwise a reinstalled node would refuse a directory that is empty on purpose.
      await reconciler.inTurn(() =>
        state.setPlans(
          state.plans().flatMap((plan) => {
            const data = plan.data?.map(({ isLost: _lost, installation: _old, ...place }) => place)
            return data && users.includes(plan.service) ? { ...plan, data, replication: undefined } : []
          }),
        ),
      )
      for (const { name } of parts) await backups.lost.markSeen(name)
      await holds.release(({ operation }) => operation === id)
      return { state: 'succeeded', notes }
    },
  }
}

function directoryOf({ backups }: DataStepNeeds, name: string): DataDirectory {
  return backups.restoreFacts().directory(name)
}

/**
 * Leaves out data whose node has returned, and new data without earlier backups. With `--empty-volumes`, the step is given no new data.
 * @throws {DeployError} if it is unknown whether new data has earlier backups
 */
async function stillWanted(
  { state, backups, holds }: DataStepNeeds,
  directories: readonly RecoveredDirectory[],
  context: Context,
): Promise<RecoveredDirectory[]> {
  await holds.release(({ operation }) => operation === context.operation().id)
  await backups.lost.observe(() => dataDirectories(state.plans()))
  const wanted: RecoveredDirectory[] = []
  for (const each of directories) {
    const { name, settings, newOn } = each
    if (newOn === undefined || !settings || backups.record(name)?.backups[0]) {
      const directory = dataDirectories(state.plans()).get(name)
      if (directory && (!directory.plan.data || backups.lost.isLost(directory))) wanted.push(each)
      continue
    }
    try {
      if (await context.waitFor(backups.existAt(name, settings, newOn, context.signal))) wanted.push(each)
    } catch (error) {
      context.signal.throwIfAborted()
      const cause = `It is unknown whether ${settings.to} has backups of an earlier ${name}. ${messageOf(error)}`
      const fix =
        'Make that destination readable, and deploy again. To start without that data, deploy with --empty-volumes'
      throw refusal(name, `${cause}. ${fix}`)
    }
  }
  return wanted
}

async function deployStopped({ state, orchestrator }: DataStepNeeds, context: Context): Promise<void> {
  const operation = context.operation()
  for (const { service, request } of stepsOf(operation, 'deploy')) {
    const plan = state.plan(service)
    if (!request || (plan && !deploymentOf(plan).isStopped && orchestrator.get(service).healthy > 0)) continue
    await orchestrator.deploy(
      { ...withBuiltBundle(operation, request), staysStopped: true },
      operation.by,
      operation.id,
    )
  }
}

/** Chooses one node for each group. */
function withNodes(needs: DataStepNeeds, wanted: readonly RecoveredDirectory[]): Part[] {
  const { state, reconciler, backups } = needs
  const chosen = new Map<string, NodeId>()
  return wanted.map((each) => {
    const directory = directoryOf(needs, each.name)
    const { service } = groupPlans(directory.plan.service, state.plans())?.[0] ?? directory.plan
    const nodeId = chosen.get(service) ?? each.newOn ?? backups.restoreNode(directory)
    if (!reconciler.planNodes().some((node) => node.nodeId === nodeId && isOnline(node)))
      throw refusal(
        service,
        `No node can run ${service}. Add one with the labels and capacity of ${directory.nodes[0]}`,
      )
    chosen.set(service, nodeId)
    return { ...each, nodeId }
  })
}

/** Reads the repositories. @returns the parts that have a backup @throws {DeployError} if another would start empty without consent */
async function withBackups(
  needs: DataStepNeeds,
  parts: readonly Part[],
  { mayStartEmpty, notes }: { mayStartEmpty: boolean; notes: string[] },
  context: Context,
): Promise<Part[]> {
  const { backups } = needs
  const found: Part[] = []
  const problems: string[] = []
  for (const part of parts) {
    const { name, settings, nodeId } = part
    const failure = settings && (await backups.rediscover(name, settings, nodeId, context))
    // Only a node can have been lost with the cluster. Any other destination may just be unreachable.
    if (settings && failure && destinationOf(settings.to).kind !== 'node') throw refusal(name, failure)
    const directory = directoryOf(needs, name)
    const record = backups.record(name)
    if (!failure && record?.backups[0]) found.push(part)
    else if (holdsData(directory, record) && !mayStartEmpty) problems.push(failure ?? `${name} has no backup`)
    else if (directory.hasData) notes.push(`Warning: ${name} has no backup, so it starts empty`)
  }
  if (problems.length === 0) return found
  const fix = 'To start without that data and restore the rest, deploy with --empty-volumes'
  throw refusal(context.operation().subject, [...problems, fix].join('. '))
}

/** @returns notes for the user */
async function restore(needs: DataStepNeeds, name: string, nodeId: NodeId, context: Context): Promise<string[]> {
  const { clock, backups, unusedData } = needs
  const choice = backups.restoreFacts().recoverable(name, directoryOf(needs, name))
  const latest = latestOf(name, choice)
  const backup = { name, id: latest.id, until: periodOf(choice, latest)?.to, isLatest: true }
  const staged = await backups.stage({ directory: name, nodeId, backup }, true, context)
  if ('state' in staged) throw refusal(name, `${name} was not restored. ${staged.message}`)
  await context.complete(unusedData.swapOn(nodeId, name, staged.copy as string))
  await backups.replaced(name, backup, false)
  const age = spanText(clock.wallMs() - Date.parse(staged.backup.until ?? latest.time))
  return [
    ...staged.notes,
    ...unloggedNotes(name, latest.server).map((text) => `Warning: ${text}`),
    ...(latest.format === 'objects' ? [`Warning: ${laggingText(name, choice.latest?.time ?? latest.time)}`] : []),
    `Restored ${name} on ${nodeId} from backup ${latest.id}, as it was ${age} ago`,
  ]
}
