import { CliError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import type { PackFlags } from '../service/check-options.ts'
import { EngineCommand } from './engine-command.ts'

/** The releases before 3.7, which reject the source of an image. */
const OUTDATED_VERSION = /^3\.[0-6]\./

/**
 * Whether a node builds the image of a project's service: if the file asks for that, or if this machine has no engine.
 * @throws {CliError} P2P_DEPLOY_REFUSED if the file asks, and a coordinator is too old
 */
export async function buildsOnNode(
  { cli, session, flags, signal }: { cli: CliContext; session: Session; flags: PackFlags; signal: AbortSignal },
  service: string,
): Promise<boolean> {
  const engine = flags.buildsOnNode ? undefined : await EngineCommand.findIfInstalled(cli, signal)
  if (await engine?.isRunning()) return false
  const { nodes } = await session.call('GET /cluster/nodes')
  const outdated = nodes.find(
    ({ role, status, metadata }) =>
      role === 'coordinator' && status === 'alive' && OUTDATED_VERSION.test(metadata.version),
  )
  if (outdated && flags.buildsOnNode) {
    const message = `Coordinator ${plain(outdated.node_id)} runs an earlier release, which does not support building a Dockerfile. Run p2p upgrade first`
    throw new CliError('P2P_DEPLOY_REFUSED', message)
  }
  if (outdated) return false
  const reason = engine ? `the engine of ${engine.name} is not running here` : 'this machine has no container engine'
  if (!flags.buildsOnNode) cli.stderr.write(`A node will build the image of ${plain(service)}, because ${reason}\n`)
  return true
}
