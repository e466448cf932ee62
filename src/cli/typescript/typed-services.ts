import type { Session } from '../../client/session/connect.ts'
import { findService } from '../../client/session/find-service.ts'
import type { LocalProject } from '../../project-file/project/local-project.ts'
import type { TypedService } from './client-types.ts'

/**
 * Describes the services that `p2p types` is asked for.
 * @param names keys of the project, or names in the cluster. If empty, every running service that has methods
 * @returns also the keys of the project's SDK services that would be included if they ran
 */
export async function typedServices(
  session: Session,
  names: readonly string[],
  project: LocalProject | undefined,
): Promise<{ services: TypedService[]; missingKeys: string[] }> {
  const { nodes } = await session.call('GET /cluster/nodes')
  const advertised = nodes
    .filter(({ status }) => status === 'alive')
    .flatMap(({ services }) => Object.entries(services))
  // A service without methods, such as a program in another language, has no types.
  const running = new Set(advertised.filter(([, { methods }]) => methods.length > 0).map(([name]) => name))

  const siblings = project?.services ?? []
  const resolve = (name: string): string => {
    const sibling = siblings.find((each) => each.nameInCluster === name) ?? siblings.find(({ key }) => key === name)
    return sibling?.nameInCluster ?? name
  }

  const describe = async (name: string): Promise<TypedService> => {
    const sibling = siblings.find((each) => each.nameInCluster === name)
    const service = await findService(session, name, undefined, sibling !== undefined)
    return sibling ? { ...service, key: sibling.key } : service
  }

  const chosen = names.length > 0 ? new Set(names.map(resolve)) : running
  const missing = siblings.filter((each) => each.sdkFolder !== undefined && !running.has(each.nameInCluster))
  return {
    services: await Promise.all([...chosen].map(describe)),
    missingKeys: names.length > 0 ? [] : missing.map(({ key }) => key),
  }
}
