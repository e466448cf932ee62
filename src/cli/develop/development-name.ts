import type { Session } from '../../client/session/connect.ts'

export const DEVELOPMENT_NODE = 'dev'
/** Name of the login profile that exists while `p2p dev` runs, as in `p2p call … --profile dev`. */
export const DEVELOPMENT_PROFILE = 'dev'

/** The node of `p2p dev` runs one project, so the key of a service is enough there. @returns the service's name on the node */
export async function nameInDevelopment(session: Session, service: string): Promise<string> {
  const { nodes } = await session.call('GET /cluster/nodes')
  const [node] = nodes
  if (nodes.length !== 1 || node?.node_id !== DEVELOPMENT_NODE || Object.hasOwn(node.services, service)) return service

  const { projects } = await session.call('GET /api/projects')
  const names = projects.map(({ name }) => `${name}-${service}`)
  return names.find((name) => Object.hasOwn(node.services, name)) ?? service
}
