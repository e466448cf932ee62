import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'

/** Lists the jobs and `p2p exec` commands that an upgrade of these nodes waits for, or kills with `interrupt`. */
export async function announceWork(
  cli: CliContext,
  session: Session,
  nodeIds: readonly string[],
  { interrupt }: { interrupt?: boolean },
): Promise<void> {
  const { deployments } = await session.call('GET /api/deployments')
  const work = new Set<string>()
  for (const { deployment, job, commands_on: commandsOn = [] } of deployments) {
    const add = (what: string, nodeId: string): void => {
      if (nodeIds.includes(nodeId)) work.add(plain(`${what} ${deployment.service} on ${nodeId}`))
    }
    for (const run of job?.runs ?? []) if (run.state === 'running') add('job', run.node_id)
    for (const nodeId of commandsOn) add('a p2p exec command for', nodeId)
  }
  if (work.size === 0) return

  const names = [...work].join(', ')
  cli.stderr.write(
    interrupt
      ? `Still running, and will be killed: ${names}\n`
      : `Still running: ${names}. The upgrade waits for running work to finish; use --interrupt to kill it instead\n`,
  )
}
