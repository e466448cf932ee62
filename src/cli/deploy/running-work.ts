import type { ApiDeployments } from '../../api/types.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { watchUntil } from '../../client/session/follow/watch-until.ts'

/**
 * Describes the jobs and `p2p exec` commands that are running on these nodes. Each run of a job has its own map key, so that two runs of the
 * same job are not confused.
 */
function workOn({ deployments }: ApiDeployments, nodeIds: readonly string[]): Map<string, string> {
  const work = new Map<string, string>()
  for (const { deployment, job, commands_on: commandsOn = [] } of deployments) {
    const add = (what: string, nodeId: string, atMs = 0): void => {
      const text = plain(`${what} ${deployment.service} on ${nodeId}`)
      if (nodeIds.includes(nodeId)) work.set(`${text} ${atMs}`, text)
    }
    for (const run of job?.runs ?? []) if (run.state === 'running') add('job', run.node_id, run.at_ms)
    for (const nodeId of commandsOn) add('a p2p exec command for', nodeId)
  }
  return work
}

/**
 * Lists the jobs and commands that would be killed by restarting these nodes.
 * @param action `wait` blocks until they finish; `name` only lists them, because the coordinator does the waiting; `interrupt` warns that they
 * will be killed
 * @returns false if the user interrupted the wait
 */
export async function announceWork(
  cli: CliContext,
  session: Session,
  nodeIds: readonly string[],
  action: 'wait' | 'name' | 'interrupt',
): Promise<boolean> {
  const work = workOn(await session.call('GET /api/deployments'), nodeIds)
  if (work.size === 0) return true
  const names = [...work.values()].join(', ')
  cli.stderr.write(
    action === 'interrupt'
      ? `Still running, and will be killed: ${names}\n`
      : `Still running: ${names}. The upgrade waits for running work to finish; use --interrupt to kill it instead\n`,
  )
  if (action !== 'wait') return true
  const interruption = cli.interruption()
  const { signal } = interruption
  const isEnough = (now: ApiDeployments): boolean => ![...workOn(now, nodeIds).keys()].some((key) => work.has(key))
  try {
    await watchUntil(cli, session, 'GET /api/deployments', { signal, isEnough })
    return true
  } catch (error) {
    if (!signal.aborted) throw error
    return false
  } finally {
    interruption.dispose()
  }
}
