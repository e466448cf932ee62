import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'

/**
 * Warns that a push will undo a change of a service, if a repository deploys its project.
 * @param key what to change in p2p.yaml instead
 */
export async function warnOfNextPush(
  cli: CliContext,
  session: Session,
  service: string,
  key: 'env' | 'count',
): Promise<void> {
  // A deploy token may not list the repositories.
  const { repositories } = await session.call('GET /api/repos').catch(() => ({ repositories: [] }))
  if (repositories.length === 0) return
  const { projects } = await session.call('GET /api/projects')
  const { name, file = 'p2p.yaml' } = projects.find(({ services }) => services.includes(service)) ?? {}
  const push = repositories
    .flatMap((each) => [each.last_push ?? [], each.preview_pushes].flat())
    .find(({ project }) => project === name)
  // A Compose file sets the count, but keeps the variables that were set by hand.
  const isCompose = !/^p2p\./i.test(file)
  if (!push || (isCompose && key === 'env')) return
  const fix = `To keep it, change "${isCompose ? 'deploy.replicas' : key}" in ${file}${key === 'env' ? `, or use p2p env set ${name}` : ''}`
  cli.stderr.write(`warning: ${plain(`The next push to ${push.branch} that changes ${name} will undo this. ${fix}`)}\n`)
}
