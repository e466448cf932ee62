import type { ApiResult } from '../../api/types.ts'
import { P2PError, usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withChange } from '../../client/options.ts'
import { findDeployment } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'
import { reportOperation } from '../../client/session/follow/follow-operation.ts'
import { type OutputFormat, show, showRows } from '../../client/terminal/show.ts'
import { plain, styler } from '../../client/terminal/style.ts'
import { reachText } from '../../deploy/contract/variable-text.ts'
import { comparisonText } from '../../deploy/contract/text/plan-text.ts'
import { type IntentFlags, intentOf } from './change-intent.ts'

type VariableList = ApiResult<'GET /api/projects/{project}/variables'>
/** The flags that only a project accepts. */
type ProjectFlags = Partial<Record<'project' | 'previews' | 'secret', boolean>>

/** Returns the variables of the project with this name, or undefined if the name means a service. */
export async function findVariables(
  session: Session,
  name: string,
  flags: ProjectFlags,
): Promise<VariableList | undefined> {
  const flag = (['project', 'previews', 'secret'] as const).find((each) => flags[each])
  try {
    const found = await session.call('GET /api/projects/{project}/variables', { params: { project: name } })
    return flag || !(await findDeployment(session, name)) ? found : undefined
  } catch (error) {
    if (!(error instanceof P2PError) || error.facts.retryable) throw error
    if (!flag) return undefined
    if (!(await findDeployment(session, name))) throw error
    throw usageError(`--${flag} needs a project, but ${name} is a service. List the projects with p2p projects`)
  }
}

export function showVariables(
  cli: CliContext,
  project: string,
  list: VariableList,
  { previews, output }: ProjectFlags & { output: OutputFormat },
): Promise<void> {
  return showRows(
    cli,
    output,
    previews ? list.for_previews : list.variables,
    [
      { title: 'NAME', value: ({ name }) => name },
      { title: 'SOURCE', value: ({ source }) => source },
      { title: 'SERVICES', value: (row) => reachText(row) || undefined },
      { title: 'VALUE', value: ({ value, is_secret: isSecret }) => value ?? (isSecret ? '(secret)' : '(hidden)') },
    ],
    `No variables. Set one with "p2p env set ${project}${previews ? ' --previews' : ''} NAME=value"`,
  )
}

/** @returns the exit code */
export async function changeProjectVariables(
  cli: CliContext,
  session: Session,
  project: string,
  values: Readonly<Record<string, string | null>>,
  flags: ProjectFlags & IntentFlags & FlagsOf<typeof withChange> & { dryRun?: true; create?: true },
): Promise<number> {
  const variables = Object.entries(values).map(([name, value]) => ({ name, value, is_secret: flags.secret }))
  if (variables.length === 0) throw usageError('The file has no other variables, so nothing was changed')

  const body = {
    variables,
    for_previews: flags.previews,
    dry_run: flags.dryRun,
    create: flags.create,
    ...intentOf(flags),
  }
  const result = await session.call('POST /api/projects/{project}/variables', {
    params: { project },
    body,
    timeoutMs: PREPARATION_MS_MAX,
  })
  const { changed, comparison, warnings, operation } = result
  const names = plain(changed.join(', '))

  if (flags.dryRun) {
    await show(cli, flags.output, result, () =>
      comparisonText(comparison, styler(cli.output, cli.environment), warnings),
    )
    cli.stderr.write(names === '' ? 'Nothing to change\n' : `Without --dry-run, this would change ${names}\n`)
    return 0
  }

  cli.stderr.write(comparisonText(comparison, styler(cli.stderr, cli.environment), warnings))
  if (!operation) {
    cli.stderr.write(names === '' ? 'Nothing to change\n' : `Changed ${names}. No service had to restart\n`)
    return 0
  }
  cli.stderr.write(`Changing ${names} for the project ${plain(project)}\n`)
  return reportOperation(cli, session, operation, flags)
}
