import type { ApiDeployment, ApiDeploymentStatus } from '../../api/types.ts'
import { usageError } from '../../base/errors.ts'
import { plain } from '../terminal/style.ts'
import { allDeployments } from './all-services.ts'
import type { Session } from './connect.ts'

export const BUCKET_ARGUMENT = ['<name>', 'a bucket, or a project that has one'] as const

type StoreKey = 'database' | 'bucket'
type DeploymentWith<Key extends StoreKey> = ApiDeployment & Record<Key, NonNullable<ApiDeployment[Key]>>

export function findDatabase(session: Session, name: string): Promise<DeploymentWith<'database'>> {
  return findWithKey(session, name, 'database')
}

/** Also finds a server without the key `database`, such as one in a Compose file, if its activity can be read. */
export async function findDatabaseServer(session: Session, name: string): Promise<ApiDeploymentStatus> {
  const all = (await allDeployments(session)).filter((each) => each.deployment.database || each.has_activity)
  const { service } = choose(
    all.map(({ deployment }) => deployment),
    name,
    'database',
  )
  return session.call('GET /api/deployments/{service}', { params: { service } })
}

export function findBucket(session: Session, name: string): Promise<DeploymentWith<'bucket'>> {
  return findWithKey(session, name, 'bucket')
}

async function findWithKey<Key extends StoreKey>(
  session: Session,
  name: string,
  key: Key,
): Promise<DeploymentWith<Key>> {
  const deployments = (await allDeployments(session)).map(({ deployment }) => deployment)
  const all = deployments.filter((each): each is DeploymentWith<Key> => each[key] !== undefined)
  return choose(all, name, key)
}

/** @param name of the service, or of a project that has only one of them */
function choose<Found extends ApiDeployment>(all: readonly Found[], name: string, key: StoreKey): Found {
  const named = all.find(({ service }) => service === name)
  const inProject = all.filter(({ project }) => project === name)
  const found = named ?? (inProject.length === 1 ? inProject[0] : undefined)
  if (found) return found

  const listed = (inProject.length > 0 ? inProject : all).map(({ service }) => service)
  const problem =
    inProject.length > 0
      ? `has several ${key}s. Name one`
      : `is not a service with the key "${key}". ${key === 'bucket' ? 'Buckets' : 'Databases'}`
  throw usageError(plain(`${name} ${problem}: ${listed.join(', ') || 'none'}`))
}
