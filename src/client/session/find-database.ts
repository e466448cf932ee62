import type { ApiDeployment } from '../../api/types.ts'
import { CliError } from '../../base/errors.ts'
import { plain } from '../terminal/style.ts'
import { allDeployments } from './all-services.ts'
import type { Session } from './connect.ts'

export const DATABASE_ARGUMENT = ['<name>', 'a database, or a project that has one'] as const

export async function findDatabase(
  session: Session,
  name: string,
): Promise<Required<Pick<ApiDeployment, 'service'>> & { database: NonNullable<ApiDeployment['database']> }> {
  const all = (await allDeployments(session)).flatMap(({ deployment: { service, project, database } }) =>
    database ? { service, project, database } : [],
  )
  const [found, other] =
    [all.filter(({ service }) => service === name), all.filter(({ project }) => project === name)].find(
      (some) => some.length > 0,
    ) ?? []
  if (found && !other) return found
  const listed = all.filter(({ project }) => !found || project === name).map(({ service }) => service)
  const problem = found ? 'has several databases. Name one' : 'is not a service with the key "database". Databases'
  throw new CliError('P2P_CLI_USAGE', plain(`${name} ${problem}: ${listed.join(', ') || 'none'}`))
}
