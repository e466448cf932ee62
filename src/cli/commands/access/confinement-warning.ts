import type { SnakeCased } from '../../../base/json/field-names.ts'
import { GRANT_ALL } from '../../../base/services/scope.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import type { Session } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { AccessStatus } from '../../../deploy/contract/project-access.ts'

const CALLS_SHOWN_MAX = 10

type Status = SnakeCased<AccessStatus>

/** Before projects get their first member or deploy token, names the calls that this will stop. A terminal is asked. */
export async function warnOfConfinement(cli: CliContext, session: Session, projects: readonly string[]): Promise<void> {
  const warnings = await Promise.all(projects.map((project) => warningFor(session, project)))
  const text = warnings.join('')
  if (text === '') return

  cli.stderr.write(text)
  if (cli.input.isTTY) await confirm(cli, 'Continue?', 'a pipe')
}

async function warningFor(session: Session, project: string): Promise<string> {
  // The project may not exist yet.
  const status = await session
    .call('GET /api/projects/{project}/access', { params: { project } })
    .catch(() => undefined)
  if (!status || status.is_confined || status.grants.includes(GRANT_ALL)) return ''

  const stopping = status.outside_calls.filter((call) => !call.is_granted)
  const details = callLines(project, stopping)
  if (details.length === 0) return ''

  const lines = [`warning: The code of ${project} will call only its own services.`, ...details]
  return lines.map((line) => `${plain(line)}\n`).join('')
}

function callLines(project: string, calls: Status['outside_calls']): string[] {
  if (calls.length === 0) return []

  const services = new Set(calls.map(({ method }) => method.replace(/\/.*/s, '')))
  const more = calls.length - CALLS_SHOWN_MAX
  return [
    'These calls will stop:',
    ...calls.slice(0, CALLS_SHOWN_MAX).map(({ caller, method }) => `  ${caller} → ${method}`),
    ...(more > 0 ? [`  and ${more} more`] : []),
    `To keep them, run: p2p projects allow ${project} ${[...services].join(' ')}`,
  ]
}
