import type { ApiDeploymentStatus } from '../../api/types.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'

/**
 * Names the tables that planned work would empty by changing a primary. A failure to list them must not prevent that work.
 * @returns whether there are any
 */
export async function warnOfSwitchovers(
  cli: CliContext,
  session: Session,
  isAffected: (status: ApiDeploymentStatus) => boolean,
): Promise<boolean> {
  const { deployments = [] } = (await session.call('GET /api/deployments').catch(() => undefined)) ?? {}
  const warnings = deployments.filter(isAffected).flatMap(({ replication }) => replication?.switchover_warning ?? [])
  for (const warning of warnings) cli.stderr.write(`Warning: ${plain(warning)}\n`)
  return warnings.length > 0
}
