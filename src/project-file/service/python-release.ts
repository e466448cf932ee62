import { CliError } from '../../base/errors.ts'
import type { Session } from '../../client/session/connect.ts'

const BEFORE_PYTHON_SERVICES = /^3\.1?\d\./

/**
 * An earlier leader would place a Python service on any node, and an earlier builder would take it for a web app.
 * @param builderLabels set if a node with these labels will build the service
 * @throws {CliError} P2P_DEPLOY_REFUSED
 */
export async function requirePythonRelease(session: Session, builderLabels?: object): Promise<void> {
  const { nodes } = await session.call('GET /cluster/nodes')
  const outdated = nodes.find(({ node_id: node, role, status, metadata }) => {
    const own: Record<string, string> = { ...metadata.labels, role, node }
    const mayBuild = builderLabels && Object.entries(builderLabels).every(([key, value]) => own[key] === String(value))
    return status === 'alive' && (role === 'coordinator' || mayBuild) && BEFORE_PYTHON_SERVICES.test(metadata.version)
  })
  if (!outdated) return

  const message = `${outdated.node_id} runs an earlier release that does not support Python services. Run p2p upgrade`
  throw new CliError('P2P_DEPLOY_REFUSED', message)
}
