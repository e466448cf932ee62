import type { NodeId } from '../../../base/cluster/identity.ts'
import { plural } from '../../../base/text/plural.ts'
import type { DeployPlan } from '../../contract/deployment.ts'
import { METHOD_REMOVED } from '../../plan/compatibility/incompatibilities.ts'

/** Each takes a question to every node. */
const METHODS_COUNTED_MAX = 32

/** Asks the nodes about their tasks. */
export interface TaskCounts {
  /** @param method `service/method`, or a service */
  countFor(method: string): Promise<number>
  /** @returns undefined if the number is unknown */
  countIn(nodeId: NodeId, database: string): Promise<number | undefined>
}

/** @param removed `service/method`, or a service */
export async function waitingTasksWarning(tasks: TaskCounts | undefined, removed: string): Promise<string[]> {
  const count = (await tasks?.countFor(removed)) ?? 0
  if (count === 0) return []

  const command = removed.includes('/') ? `p2p tasks --method ${removed}` : `p2p tasks --service ${removed}`
  return [
    `${removed} is removed, but has ${plural(count, 'task')}, which cannot run without it. Keep it until they are done, or see: ${command}`,
  ]
}

/** Adds a warning for each method that a plan removes although tasks wait for it. */
export function withWaitingTasks(
  tasks: TaskCounts | undefined,
  previews: readonly DeployPlan[],
): Promise<DeployPlan[]> {
  const withWarnings = async (preview: DeployPlan): Promise<DeployPlan> => {
    const removed = preview.incompatible.filter(({ what }) => what === METHOD_REMOVED).slice(0, METHODS_COUNTED_MAX)
    const found = await Promise.all(
      removed.map(({ method }) => waitingTasksWarning(tasks, `${preview.service}/${method}`)),
    )
    return removed.length === 0 ? preview : { ...preview, warnings: [...preview.warnings, ...found.flat()] }
  }
  return Promise.all(previews.map(withWarnings))
}
