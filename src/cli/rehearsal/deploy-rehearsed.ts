import type { CliContext } from '../../client/context.ts'
import { connect } from '../../client/session/connect.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { show } from '../../client/terminal/show.ts'
import { styler } from '../../client/terminal/style.ts'
import type { RehearsalStart } from '../../deploy/contract/project.ts'
import type { Project } from '../../project-file/project/project.ts'
import { needsRehearsal } from '../../pushes/contract/needs-rehearsal.ts'
import { TEST_DEADLINE_MS } from '../../pushes/contract/rehearsals.ts'
import { type ProjectDeployFlags, deployPrepared, prepareProject } from '../deploy/deploy-project.ts'
import { type OpenRehearsal, openRehearsal, type RehearsalFlags, rehearsalStart } from './open-rehearsal.ts'
import { hasPassedOrStarted, type RehearsalVerdict, verdictText } from './verdict.ts'

interface RehearsalResult {
  verdict: RehearsalVerdict
  rehearsed: ReturnType<OpenRehearsal['rehearsed']>
}

/** `p2p deploy` of a project with `rehearse: true`. @returns the exit code */
export async function deployRehearsed(cli: CliContext, project: Project, flags: ProjectDeployFlags): Promise<number> {
  const session = await connect(cli, flags)
  const start = await rehearsalStart(session, project.name)
  const prepared = await prepareProject(cli, session, project, flags, true)
  if (!prepared) return INTERRUPTED

  function stop(advice: string): number {
    cli.stderr.write(`${project.name} was not changed. ${advice}\n`)
    return 1
  }

  return deployPrepared({ cli, session, project, flags }, prepared, async (plan) => {
    if (!needsRehearsal(plan, start, prepared.body.prune === true)) return undefined

    const result = await rehearseChange(cli, project, { ...flags, start })
    if (!result) return INTERRUPTED
    await show(cli, flags.output, { rehearsal: result.verdict }, () => '')
    if (!hasPassedOrStarted(result.verdict))
      return stop(
        `To look at the rehearsal, run: ${tryCommand(flags, start)}. To deploy without one, add --skip-rehearsal`,
      )

    const now = await rehearsalStart(session, project.name)
    if (now.request !== start.request)
      return stop('Someone else has changed its code during the rehearsal, so deploy again')

    prepared.body.rehearsed = result.rehearsed
    return undefined
  })
}

function tryCommand({ environment }: ProjectDeployFlags, { revision }: RehearsalStart): string {
  const ofEnvironment = environment === undefined ? '' : ` --environment ${environment}`
  return `p2p try --keep${revision === undefined ? '' : ' --from-running'}${ofEnvironment}`
}

/** Rehearses a deploy, and prints the verdict. @returns undefined if the user interrupted it */
export async function rehearseChange(
  cli: CliContext,
  { name, file }: Project,
  flags: Omit<RehearsalFlags, 'deadline'>,
): Promise<RehearsalResult | undefined> {
  await using cleanups = new AsyncDisposableStack()
  const { signal } = cleanups.adopt(cli.interruption(), (interruption) => interruption.dispose())

  cli.stderr.write(`\nRehearsing the change of ${name}\n`)
  const rehearsal = cleanups.use(await openRehearsal(cli, file, { ...flags, name, deadline: TEST_DEADLINE_MS }))
  try {
    const verdict = await rehearsal.run(signal)
    cli.stderr.write(`${verdictText(verdict, styler(cli.stderr, cli.environment))}\n`)
    return { verdict, rehearsed: rehearsal.rehearsed() }
  } catch (error) {
    if (!signal.aborted) throw error
    return undefined
  }
}
