import { lt } from 'semver'
import type { SnakeCased } from '../../../base/json/field-names.ts'
import type { Session } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { AccessStatus } from '../../../deploy/contract/project-access.ts'

/* Release 4.0 changes defaults. A coordinator of 3.20 cannot know that, so the command works out whom it affects. */

const SEPARATING_RELEASE = '4.0.0-0'
const STEPS = 'CHANGELOG.md'

interface ProjectFacts {
  access: SnakeCased<AccessStatus>
  /** The project that it is an environment of. */
  production: string | undefined
}

/** Returns the text that names the projects for which an upgrade between these versions changes something, or an empty one. */
export async function affectedProjectsText(session: Session, from: string, to: string): Promise<string> {
  if (!lt(from, SEPARATING_RELEASE) || lt(to, SEPARATING_RELEASE)) return ''

  const { projects } = await session.call('GET /api/projects')
  const { previews } = await session.call('GET /api/previews')
  const names = projects.map(({ name }) => name)

  const facts: ProjectFacts[] = []
  for (const { name, source } of projects) {
    if (previews.some((preview) => preview.runs_as === name)) continue

    const access = await session.call('GET /api/projects/{project}/access', { params: { project: name } })
    // Without a git repository, only its name shows that a project is an environment.
    const guessed = names.find((other) => name.startsWith(`${other}-`))
    facts.push({
      access,
      production: source?.environment_of === undefined ? guessed : (source.environment_of ?? undefined),
    })
  }
  return affectedLines(facts)
    .map((line) => `${plain(line)}\n`)
    .join('')
}

function affectedLines(projects: readonly ProjectFacts[]): string[] {
  if (projects.length === 0) return []

  const lines = projects.flatMap((project) => {
    const changes = project.production === undefined ? productionChanges(project) : environmentChanges(project)
    return changes.map((change) => `  ${project.access.project}: ${change}`)
  })
  return [
    `Release 4.0 separates projects and environments.${lines.length > 0 ? ' This affects:' : ''}`,
    ...lines,
    'Release 3.20 can drop events and fail requests while the only instance of a TypeScript or Python service restarts. First run "p2p scale NAME 2" for each that has hosts or a method with "on".',
    'If a project has the key "tasks", upgrade the node of that database on its own. Stop its TypeScript and Python services first, with "p2p stop NAME --node NODE".',
    `Afterwards, "p2p status" lists the grants that keep productions working, for you to keep or remove. Code that reads logs or metrics needs a grant from you. All steps: ${STEPS}`,
  ]
}

function productionChanges({ access }: ProjectFacts): string[] {
  const changes = [
    access.is_inherited && 'has members and reaches everything. It gets the grant *',
    !access.is_confined &&
      access.subscriptions.length > 0 &&
      `subscribes to ${access.subscriptions.join(', ')}. It gets a grant for each project that may publish that`,
    access.has_outside_subscribers && 'a service outside it may hear its events, and keeps them through a grant',
    !access.is_confined &&
      access.outside_calls.length > 0 &&
      `calls ${methodsOf(access.outside_calls)}. It gets a grant for each of those that needs one`,
  ]
  return changes.filter((change) => change !== false)
}

function environmentChanges({ access, production }: ProjectFacts): string[] {
  const ungranted = access.outside_calls.filter((call) => !call.is_granted)
  const changes = [
    ungranted.length > 0 &&
      `calls ${methodsOf(ungranted)}. Calls to a production will go to its environment of the same name, or be refused`,
    access.subscriptions.length > 0 && 'will hear only its own events, unless you grant it another project',
    `as an environment of ${production}, its next deploy is refused if it inherits an env-file, a credential or an outside database`,
  ]
  return changes.filter((change) => change !== false)
}

function methodsOf(calls: ProjectFacts['access']['outside_calls']): string {
  return [...new Set(calls.map(({ method }) => method))].sort().join(', ')
}
