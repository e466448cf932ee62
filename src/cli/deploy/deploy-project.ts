import { basename } from 'node:path'
import type { ApiDeployPlan, ApiProjectPlan, ApiProjectRequest } from '../../api/types.ts'
import { CliError, messageOf, P2PError } from '../../base/errors.ts'
import { isForceable } from '../../deploy/contract/deployment.ts'
import { locatedRefusal } from '../../deploy/contract/text/located-refusal.ts'
import { additionsOf } from '../../deploy/contract/text/plan-additions.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withChange, withConnection, withOutput } from '../../client/options.ts'
import { canRedraw } from '../../client/terminal/live-text.ts'
import { changesAnything, projectPlanText } from '../../deploy/contract/text/plan-text.ts'
import { show } from '../../client/terminal/show.ts'
import { plain, styler } from '../../client/terminal/style.ts'
import { reportNewBackups } from '../../client/session/backup-directories.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'
import { reportOperation } from '../../client/session/follow/follow-operation.ts'
import { followPreview } from '../../client/session/follow/follow-preview.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { addressLines, checkedPages, hostAdvice } from '../../client/session/host-advice.ts'
import { loginWarnings } from '../../gateway/contract/host-lines.ts'
import { askGrants } from './ask-grants.ts'
import { checkProjectSource, lackedCommits, projectSource } from './check-source.ts'
import { confirmPlans, wantsEmptyVolumes } from './confirm-plan.ts'
import { grantedOf } from '../../project-file/service/service-settings.ts'
import { SpecError } from '../../project-file/service/spec-keys.ts'
import { readSource } from '../../project-file/service/folder-source.ts'
import { withGrantCommand } from '../../project-file/project/grant-command.ts'
import { isImageError } from '../../builds/registry/image-reference.ts'
import { prepareMembers } from '../../project-file/project/prepare-members.ts'
import type { ProjectFlags } from '../../project-file/project/project-flags.ts'
import type { ProjectFileService, Project } from '../../project-file/project/project.ts'
import { withSharedLists } from '../../project-file/project/uploads.ts'
import { requestsBucket } from '../../base/services/buckets.ts'
import { intentOf } from './change-intent.ts'

export type ProjectDeployFlags = ProjectFlags & FlagsOf<typeof withChange>
type PlanFlags = ProjectFlags & FlagsOf<typeof withConnection> & FlagsOf<typeof withOutput>

/** `p2p plan` of a project. @returns undefined if the user interrupted it */
export async function planProject(
  cli: CliContext,
  project: Project,
  flags: PlanFlags,
): Promise<{ isRefused: boolean; hasChanges: boolean } | undefined> {
  const session = await connect(cli, flags)
  const prepared = await prepareProject(cli, session, project, flags)
  if (!prepared) return undefined
  let plan = await requestProjectPlan(session, project, prepared)
  if (await wantsEmptyVolumes(cli, plan.services, flags, false)) {
    prepared.body.empty_volumes = true
    plan = await requestProjectPlan(session, project, prepared)
  }
  await show(cli, flags.output, plan.services, () => projectText(cli, cli.output, plan, prepared))
  if (flags.output !== 'table') cli.stderr.write(projectText(cli, cli.stderr, { ...plan, services: [] }, prepared))
  if (project.rehearses) cli.stderr.write('A deploy rehearses the change first\n')
  const isPruned = prepared.body.prune === true && plan.unlisted.length > 0
  const stopsService = plan.comparison?.some(({ kind }) => kind === 'service') ?? false
  return {
    isRefused: refusalsOf(plan).length > 0,
    hasChanges:
      isPruned ||
      stopsService ||
      Boolean(plan.backups?.length) ||
      changesProjectSetting(plan) ||
      plan.services.some(changesAnything),
  }
}

/** `p2p deploy` of a project: builds and checks every service, and only then changes anything. @returns the exit code */
export async function deployProject(cli: CliContext, project: Project, flags: ProjectDeployFlags): Promise<number> {
  const session = await connect(cli, flags)
  const prepared = await prepareProject(cli, session, project, flags, true)
  return prepared ? deployPrepared({ cli, session, project, flags }, prepared) : INTERRUPTED
}

/**
 * Plans and deploys what has been uploaded.
 * @param check is called once the plan is accepted. An exit code ends the deploy before anything changes
 * @returns the exit code
 */
export async function deployPrepared(
  { cli, session, project, flags }: { cli: CliContext; session: Session; project: Project; flags: ProjectDeployFlags },
  prepared: PreparedProject,
  check?: (plan: ApiProjectPlan) => Promise<number | undefined>,
): Promise<number> {
  const { body } = prepared
  let plan = await requestProjectPlan(session, project, prepared)
  if (!project.isComplete && (await addGrants(cli, body, plan)))
    plan = await requestProjectPlan(session, project, prepared)
  if (await wantsEmptyVolumes(cli, plan.services, flags, true)) {
    body.empty_volumes = true
    plan = await requestProjectPlan(session, project, prepared)
  }
  const isBrief = canRedraw(cli)
  cli.stderr.write(projectText(cli, cli.stderr, plan, prepared, isBrief))
  const refusals = refusalsOf(plan)
  if (refusals.length > 0) {
    const mayForce = refusals.every(isForceable) && !project.preview?.is_rehearsal
    cli.stderr.write(`Nothing was changed${mayForce ? '. Use --force to deploy anyway' : ''}\n`)
    return 1
  }
  await confirmPlans(cli, plan.services, flags)
  const stopped = await check?.(plan)
  if (stopped !== undefined) return stopped
  const params = { project: project.name }
  const started = await session.call('PUT /api/projects/{project}', { params, body, timeoutMs: PREPARATION_MS_MAX })
  let exitCode = 0
  if (started.operation)
    exitCode = await reportOperation(cli, session, started.operation, flags, {
      isBrief,
      omitsPages: true,
      followsTrial: !project.preview,
    })
  if (exitCode !== 0 || flags.detach) return exitCode
  const { addsData, routed, withNewAccess } = additionsOf(plan.services)
  if (project.preview) exitCode = await waitUntilSeeded(cli, session, project.name)
  else if (addsData) await reportNewBackups(cli, session, project.name)
  if (exitCode !== 0) return exitCode
  // A bucket has no page to open.
  const services = body.services.filter((each) => !requestsBucket(each)).map(({ service }) => service)
  if (withNewAccess.length > 0) {
    const { hosts } = await session.call('GET /api/hosts')
    const added = hosts.filter(({ service = '' }) => routed.includes(service))
    added.sort((a, b) => Number(services.includes(b.service ?? '')) - Number(services.includes(a.service ?? '')))
    if (routed.length > 0) cli.stderr.write(await hostAdvice(cli, session, added))
    cli.stderr.write(loginWarnings(hosts, withNewAccess))
  }
  const summary = await Promise.all([
    project.preview ? '' : lossLine(session, project.name),
    addressLines(session, services),
    checkedPages(cli, session, project.name, services),
  ])
  cli.stderr.write(summary.join(''))
  return 0
}

/** Never rejects, because the deploy has succeeded. */
async function lossLine(session: Session, project: string): Promise<string> {
  const answer = await session.call('GET /api/projects/{project}/loss', { params: { project } }).catch(() => undefined)
  return answer?.loss ? `${plain(answer.loss.text)}\n` : ''
}

/** @returns the exit code */
async function waitUntilSeeded(cli: CliContext, session: Session, project: string): Promise<number> {
  let isSeeding = false
  const last = await followPreview(cli, session, project, ({ state }) => {
    if (state === 'seeding' && !isSeeding) cli.stderr.write('Seeding the preview with data\n')
    isSeeding = state === 'seeding'
    return !isSeeding
  })
  if (last === 'interrupted') return INTERRUPTED
  const problem = last === 'gone' ? 'The preview has been removed meanwhile' : last.problem
  if (problem !== undefined) cli.stderr.write(`${plain(problem)}\n`)
  return problem === undefined ? 0 : 1
}

export interface PreparedProject {
  body: ApiProjectRequest
  members: readonly ProjectFileService[]
}

/** Uploads every service. Nothing that runs is changed. @returns undefined if the user interrupted it */
export async function prepareProject(
  cli: CliContext,
  session: Session,
  project: Project,
  flags: ProjectFlags,
  mayPrompt = false,
): Promise<PreparedProject | undefined> {
  // A Compose file always needs all the lists.
  const shared = withSharedLists(session, project.name, !project.isComplete)
  const [known, folderSource] = await Promise.all([session.call('GET /api/projects'), readSource(project.folder)])
  const source = projectSource(folderSource, project, flags)
  const file = basename(project.file)
  await checkProjectSource(
    cli,
    known.projects,
    { name: project.name, file, folder: project.folder, source },
    // A plan and a push only warn. An agent cannot use --force.
    {
      ...flags,
      preview: project.preview?.name,
      force: flags.force === true || !mayPrompt || session.login.program === 'agent',
    },
  )
  const members = await project.members(shared)
  const problems: { member: ProjectFileService; error: P2PError }[] = []
  const services = await prepareMembers(cli, shared, project.name, members, (member, error) => {
    if (!member.placeOf || !(error instanceof P2PError)) throw error
    if (!isImageError(error) && !/^P2P_(BUNDLE_|CLI_USAGE)/.test(error.code)) throw error
    problems.push({ member, error })
  })
  if (!services) return undefined
  const [first] = problems
  if (first) {
    const keyOf = (error: P2PError) =>
      error instanceof SpecError ? error.key : isImageError(error) ? 'image' : undefined
    const lines = problems.map(({ member, error }) => `${member.placeOf?.(keyOf(error))}: ${messageOf(error)}`)
    throw new CliError(first.error.code, lines.join('\n'), {}, { cause: first.error })
  }
  const { force, reason } = flags
  const { preview } = project
  const prune = preview ? true : flags.prune
  for (const each of services) {
    const { backup = null } = members.find(({ name }) => name === each.service) ?? {}
    each.backup = backup === false && preview ? null : backup
  }

  // A colleague may have pushed during the upload. For a push, the leader compares the commits.
  const isCompared = source?.commit !== undefined && !preview && !cli.pushVariables
  const latest = isCompared ? await session.call('GET /api/projects') : undefined
  const current = latest?.projects.find(({ name }) => name === project.name)
  const lacked = await lackedCommits(session, current, project.folder, source)

  return {
    members,
    body: {
      services,
      is_complete: project.isComplete,
      undo: project.undo,
      environment: project.environment,
      tasks: project.tasks,
      rehearses: project.rehearses || undefined,
      prune,
      force,
      ...intentOf(flags),
      reason,
      file,
      source,
      preview,
      ...(lacked.length > 0 && { lacks_commits: lacked }),
    },
  }
}

/** Asks the coordinator for the plan, and adds the file and line to each refusal. */
export async function requestProjectPlan(
  session: Session,
  project: Project,
  { body, members }: PreparedProject,
): Promise<ApiProjectPlan> {
  const request = { params: { project: project.name }, body, timeoutMs: PREPARATION_MS_MAX }
  const plan = await session.call('POST /api/projects/{project}/plan', request)

  const located = (each: ApiDeployPlan): ApiDeployPlan => {
    const member = members.find(({ name }) => name === each.service)
    if (!member?.placeOf) return each
    const placeOf = member.placeOf.bind(member)
    return { ...each, refusals: each.refusals.map((refusal) => locatedRefusal(refusal, placeOf)) }
  }
  return { ...plan, services: plan.services.map(located) }
}

/** Offers to grant what the services request. @returns whether the user granted something */
async function addGrants(cli: CliContext, body: ApiProjectRequest, plan: ApiProjectPlan): Promise<boolean> {
  let hasGranted = false
  for (const each of plan.services) {
    const grant = await askGrants(cli, each.service, each)
    const wanted = body.services.find(({ service }) => service === each.service)
    if (!grant || !wanted) continue
    wanted.request.granted = grantedOf(grant)
    hasGranted = true
  }
  return hasGranted
}

export function refusalsOf({ refusals, services }: ApiProjectPlan): ApiDeployPlan['refusals'] {
  return [...refusals, ...services.flatMap((plan) => plan.refusals)]
}

function projectText(
  cli: CliContext,
  stream: CliContext['output'],
  planned: ApiProjectPlan,
  { members, body: { prune } }: PreparedProject,
  isBrief = false,
): string {
  const { plan, advice } = withGrantCommand(planned, members, cli.argv)
  const text = projectPlanText(plan, styler(stream, cli.environment), { prunes: prune === true, isBrief })
  return advice ? `${text}${plain(advice)}\n` : text
}

function changesProjectSetting({ comparison = [] }: ApiProjectPlan): boolean {
  return comparison.some(({ kind, service }) => kind === 'setting' && service === undefined)
}
