import { DeployError } from '../../base/errors.ts'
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

  const { body } = prepared
  function stop(exitCode: number, advice: string): number {
    cli.stderr.write(`${project.name} was not changed. ${advice}\n`)
    return exitCode
  }

  async function rehearse(): Promise<number | undefined> {
    const result = await rehearseChange(cli, project, { ...flags, start })
    if (!result) return stop(INTERRUPTED, 'Its rehearsal is being deleted')

    await show(cli, flags.output, { rehearsal: result.verdict }, () => '')
    if (!hasPassedOrStarted(result.verdict))
      return stop(
        1,
        `To look at the rehearsal, run: ${tryCommand(flags, start)}. To deploy without one, add --skip-rehearsal`,
      )

    // If other code runs now, the plan and the rehearsal are outdated, and this deploy might undo a colleague's commit.
    const now = await rehearsalStart(session, project.name)
    if (now.request !== start.request) {
      const message = `${project.name} was not changed, because someone else has deployed it during the rehearsal. Deploy again`
      throw new DeployError('P2P_DEPLOY_BUSY', message)
    }

    body.rehearsed = result.rehearsed
    return undefined
  }

  return deployPrepared({ cli, session, project, flags }, prepared, async (plan) =>
    needsRehearsal(plan, start, body.prune === true) ? rehearse() : undefined,
  )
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
