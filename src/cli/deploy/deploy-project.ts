import { basename } from 'node:path'
import type { ApiDeployPlan, ApiProjectPlan, ApiProjectRequest } from '../../api/types.ts'
import { CliError, codeOf, messageOf, P2PError } from '../../base/errors.ts'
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
import { followPreview, requirePreviews } from '../../client/session/follow/follow-preview.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { addressLines, checkedPages, hostAdvice } from '../../client/session/host-advice.ts'
import { loginWarnings } from '../../gateway/contract/host-lines.ts'
import { askGrants } from './ask-grants.ts'
import { checkProjectSource, lackedCommits, projectSource } from './check-source.ts'
import { deployOneByOne, planOneByOne } from '../older-coordinators/compose-deploy.ts'
import { withKeys } from '../older-coordinators/flag-keys.ts'
import { confirmPlans, wantsEmptyVolumes } from './confirm-plan.ts'
import { grantedOf } from '../../project-file/service/service-settings.ts'
import { SpecError } from '../../project-file/service/spec-keys.ts'
import { readSource } from '../../project-file/service/folder-source.ts'
import { outdatedCoordinator } from '../../project-file/project/database-service.ts'
import { withGrantCommand } from '../../project-file/project/grant-command.ts'
import { isImageError } from '../../builds/registry/image-reference.ts'
import { prepareMembers } from '../../project-file/project/prepare-members.ts'
import { applyBackups, backupChanges } from '../older-coordinators/project-backups.ts'
import { followDeploy } from '../older-coordinators/project-commands.ts'
import { unlessMissing } from '../../client/session/unless-missing.ts'
import type { ProjectFlags } from '../../project-file/project/project-flags.ts'
import type { ProjectFileService, Project } from '../../project-file/project/project.ts'
import { withSharedLists } from '../../project-file/project/uploads.ts'
import { requestsBucket } from '../../base/services/buckets.ts'
import { explainUnknownIntent, intentOf } from './change-intent.ts'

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
  if (!prepared.hasOldCoordinator) plan.backups ??= await backupChanges(session, prepared.members)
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
  await confirmPlans(cli, session, plan.services, flags)
  const stopped = await check?.(plan)
  if (stopped !== undefined) return stopped
  if (prepared.hasOldCoordinator) return deployOneByOne(cli, session, body, plan, flags)
  const params = { project: project.name }
  const started = await session.call('PUT /api/projects/{project}', { params, body, timeoutMs: PREPARATION_MS_MAX })
  let exitCode = 0
  if (started.operation)
    exitCode = await reportOperation(cli, session, started.operation, flags, {
      isBrief,
      omitsPages: true,
      followsTrial: !project.preview,
    })
  else if (!prepared.hasOperations) {
    if (started.deploy?.state === 'running') exitCode = await followDeploy(cli, session, started, flags)
    if (exitCode !== INTERRUPTED) exitCode = (await applyBackups(cli, session, prepared.members)) || exitCode
  }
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

/** Never rejects, because the deploy has succeeded, and coordinators before 3.18 lack the route. */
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
  hasOldCoordinator: boolean
  hasOperations: boolean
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
  const [known, folderSource, operations] = await Promise.all([
    session.call('GET /api/projects').catch((error: unknown) => unlessOldRelease(error, project)),
    readSource(project.folder),
    session.call('GET /api/operations', { query: { subject: project.name } }).catch(unlessMissing),
    project.preview && requirePreviews(session),
  ])
  const source = projectSource(folderSource, project, flags)
  const hasOldCoordinator = known === undefined
  const file = basename(project.file)
  await checkProjectSource(
    cli,
    known?.projects ?? [],
    { name: project.name, file, folder: project.folder, source },
    // A plan and a push only warn. An agent cannot use --force.
    {
      ...flags,
      preview: project.preview?.name,
      force: flags.force === true || !mayPrompt || session.login.program === 'agent',
    },
  )
  const members = await project.members(shared, hasOldCoordinator)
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
  // A coordinator before 3.7 has no default to decline, and would reject `false`.
  const hasDefault =
    !preview &&
    members.some(({ backup }) => backup === false) &&
    (await session.call('GET /api/default-backups').catch(unlessMissing))
  for (const each of operations ? services : []) {
    const { backup = null } = members.find(({ name }) => name === each.service) ?? {}
    each.backup = backup === false && !hasDefault ? null : backup
  }

  // A colleague may have pushed during the upload. For a push, the leader compares the commits.
  const isCompared = known && source?.commit !== undefined && !preview && !cli.pushVariables
  const latest = isCompared ? await session.call('GET /api/projects') : undefined
  const current = latest?.projects.find(({ name }) => name === project.name)
  const lacked = await lackedCommits(session, current, project.folder, source)

  return {
    members,
    hasOldCoordinator,
    hasOperations: operations !== undefined,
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

/** A coordinator before 3.2 has no projects, but can deploy the services of a Compose file. */
function unlessOldRelease(error: unknown, { isComplete }: Project): undefined {
  if (codeOf(error) !== 'P2P_HTTP_NOT_FOUND') throw error
  if (!isComplete) return undefined
  const message = 'The coordinator runs an earlier release, which does not support projects. Run p2p upgrade first'
  throw new CliError('P2P_DEPLOY_REFUSED', message, {}, { cause: error })
}

/** Asks the coordinator for the plan, and adds the file and line to each refusal. */
export async function requestProjectPlan(
  session: Session,
  project: Project,
  { body, members, hasOldCoordinator, hasOperations }: PreparedProject,
): Promise<ApiProjectPlan> {
  if (hasOldCoordinator) return planOneByOne(session, project.name, body)
  const plan = await sendForPlan(session, project.name, body).catch(explainUnknownIntent)
  if (project.undo === 'auto' && body.undo === undefined)
    plan.warnings.push(
      '"undo: auto" has no effect, because the coordinator runs an earlier release. Run p2p upgrade, then deploy again',
    )

  const worded = (text: string): string => (hasOperations ? text : withKeys(text))
  const located = (each: ApiDeployPlan): ApiDeployPlan => {
    const member = members.find(({ name }) => name === each.service)
    if (!member?.placeOf) return each
    const placeOf = member.placeOf.bind(member)
    const refusals = each.refusals.map((refusal) =>
      locatedRefusal({ ...refusal, message: worded(refusal.message) }, placeOf),
    )
    return {
      ...each,
      refusals,
      warnings: each.warnings.map(worded),
      ...(each.notes && { notes: each.notes.map(worded) }),
    }
  }
  return { ...plan, services: plan.services.map(located) }
}

/** Deletes the fields from the body that the coordinator predates and can do without, so that the deploy omits them too. */
async function sendForPlan(session: Session, project: string, body: ApiProjectRequest): Promise<ApiProjectPlan> {
  try {
    const request = { params: { project }, body, timeoutMs: PREPARATION_MS_MAX }
    return await session.call('POST /api/projects/{project}/plan', request)
  } catch (error) {
    // An earlier release names the unknown field only in its message.
    const problem = codeOf(error) === 'P2P_HTTP_BODY_INVALID' ? messageOf(error) : ''
    if (/Unrecognized key.*"generated_secrets"/.test(problem)) throw outdatedCoordinator('generated secrets')
    if (/Unrecognized key.*"(rate_limit|deny)"/.test(problem)) throw outdatedCoordinator('"rate-limit" and "deny"')
    if (/Unrecognized key.*"tasks"/.test(problem)) throw outdatedCoordinator('"tasks"')

    const isNamed = (key: string): boolean => problem.includes(`"${key}"`)
    const unknown = (['lacks_commits', 'undo', 'environment', 'rehearses'] as const).filter(
      (key) => body[key] && isNamed(key),
    )
    const lacksScopes = body.services.some((each) => (each.key && isNamed('key')) || (each.calls && isNamed('calls')))
    if (unknown.length === 0 && !lacksScopes) throw error

    for (const key of unknown) delete body[key]
    if (lacksScopes) body.services = body.services.map(({ key: _key, calls: _calls, ...each }) => each)
    return sendForPlan(session, project, body)
  }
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
