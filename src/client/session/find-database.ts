import type { ApiDeployment } from '../../api/types.ts'
import { CliError } from '../../base/errors.ts'
import { plain } from '../terminal/style.ts'
import { allDeployments } from './all-services.ts'
import type { Session } from './connect.ts'

export const DATABASE_ARGUMENT = ['<name>', 'a database, or a project that has one'] as const
export const BUCKET_ARGUMENT = ['<name>', 'a bucket, or a project that has one'] as const

type StoreKey = 'database' | 'bucket'
type DeploymentWith<Key extends StoreKey> = ApiDeployment & Record<Key, NonNullable<ApiDeployment[Key]>>

export function findDatabase(session: Session, name: string): Promise<DeploymentWith<'database'>> {
  return findWithKey(session, name, 'database')
}

export function findBucket(session: Session, name: string): Promise<DeploymentWith<'bucket'>> {
  return findWithKey(session, name, 'bucket')
}

/** @param name of the service, or of a project that has only one with that key */
async function findWithKey<Key extends StoreKey>(
  session: Session,
  name: string,
  key: Key,
): Promise<DeploymentWith<Key>> {
  const deployments = (await allDeployments(session)).map(({ deployment }) => deployment)
  const all = deployments.filter((each): each is DeploymentWith<Key> => each[key] !== undefined)

  const named = all.find(({ service }) => service === name)
  const inProject = all.filter(({ project }) => project === name)
  const found = named ?? (inProject.length === 1 ? inProject[0] : undefined)
  if (found) return found

  const listed = (inProject.length > 0 ? inProject : all).map(({ service }) => service)
  const problem =
    inProject.length > 0
      ? `has several ${key}s. Name one`
      : `is not a service with the key "${key}". ${key === 'bucket' ? 'Buckets' : 'Databases'}`
  throw new CliError('P2P_CLI_USAGE', plain(`${name} ${problem}: ${listed.join(', ') || 'none'}`))
}
