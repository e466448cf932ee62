import type { ApiProject } from '../../api/types.ts'
import { usageError } from '../../base/errors.ts'
import { withoutPreview } from '../../base/services/project-index.ts'
import { plural } from '../../base/text/plural.ts'
import { git } from '../../builds/packing/git.ts'
import { commitText } from '../../deploy/contract/source.ts'
import { confirm } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { allDeployments } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import { currentDeployment } from '../../project-file/service/check-options.ts'
import type { Project } from '../../project-file/project/project.ts'
import type { DeploySource } from '../../project-file/service/folder-source.ts'

/**
 * Keeps a folder from silently replacing the service of another application, or duplicating its own. A service is named after its folder, so
 * `blog/backend` and `shop/backend` get the same name, and two checkouts of one application get different ones.
 * @param flags `force` turns the question into a warning
 * @throws {CliError} P2P_CLI_USAGE if the user declines or there is no terminal
 */
export async function checkSource(
  cli: CliContext,
  session: Session,
  { service, source, folder }: { service: string; source: DeploySource | undefined; folder: string },
  flags: { name?: string | undefined; force?: boolean | undefined },
): Promise<void> {
  const current = await currentDeployment(session, service)
  if (!current) {
    if (source && flags.name === undefined) await warnOfDuplicate(cli, session, service, source)
    return
  }
  if (!isDifferent(current.source ?? {}, source ?? {}))
    await warnOfOlderCommit(cli, service, folder, source, current.source)
  // The coordinator decides about the services of projects.
  if (!current.source || current.project !== undefined || !isDifferent(current.source, source ?? {})) return
  const text = plain(
    `${service} was deployed from ${originText(current.source)}, but this folder is ${originText(source ?? {})}. It would take over the hosts, secrets and data of ${service}. To deploy it as a separate service, use --name NAME.`,
  )
  await confirmTakeover(cli, service, text, flags)
}

/** Records whose environment a project is, because the environment `eu` of `shop` and a project `shop-eu` share a name. */
export function projectSource(
  source: DeploySource | undefined,
  { name, environmentOf, preview }: Pick<Project, 'name' | 'environmentOf' | 'preview'>,
  flags: { name?: string | undefined },
): DeploySource | undefined {
  // With --name, the user has chosen the project. The coordinator guards the names of previews.
  if (flags.name !== undefined || preview) return source
  if (environmentOf === undefined && !name.includes('-')) return source
  return { ...source, environment_of: environmentOf ?? null }
}

/** Like {@link checkSource}, for a project. A Compose project is named after its folder too. @throws {CliError} P2P_CLI_USAGE */
export async function checkProjectSource(
  cli: CliContext,
  projects: readonly ApiProject[],
  { name, file, folder, source = {} }: Pick<ApiProject, 'name' | 'file' | 'source'> & { folder: string },
  flags: {
    name?: string | undefined
    environment?: string | undefined
    preview?: string | undefined
    force?: boolean | undefined
  },
): Promise<void> {
  const current = projects.find((project) => project.name === name)
  if (current?.source && isDifferent(current.source, source)) {
    const text = `The project ${name} was deployed from ${originText(current.source)}, but this folder is ${originText(source)}. It would take over the hosts, secrets and volumes of ${name}. To deploy it as a separate project, change "name" in ${file}.`
    return confirmTakeover(cli, name, plain(text), flags)
  }
  if (current) await checkEnvironment(cli, current, source, flags)
  // For a push, the leader compares the commits.
  if (!cli.pushVariables) await warnOfOlderCommit(cli, name, folder, source, current?.source)
  if (current || (flags.name ?? flags.environment ?? flags.preview) !== undefined) return
  const isVariant = (project: ApiProject): boolean =>
    withoutPreview(project.name) === name || project.source?.environment_of === name
  const other = projects.find(
    (project) => project.file === file && !isVariant(project) && isSame(project.source ?? {}, source),
  )
  if (!other) return
  const text = `${originText(source)} already runs as the project ${other.name}. This deploy adds a separate project, ${name}. To update ${other.name} instead, use --name ${other.name}`
  cli.stderr.write(`warning: ${plain(text)}\n`)
}

async function checkEnvironment(
  cli: CliContext,
  { name, source: deployed = {} }: ApiProject,
  source: DeploySource,
  flags: { force?: boolean | undefined },
): Promise<void> {
  const { environment_of: before } = deployed
  const { environment_of: after } = source
  if (after === undefined || after === before) return

  const kindOf = (original: string | null): string =>
    original ? `an environment of ${original}` : 'a project of its own'
  if (before !== undefined) {
    const text = `${name} is ${kindOf(before)}, but this deploy is ${kindOf(after)}. It would take over the hosts, secrets and volumes of ${name}. To keep both, give this one another "name".`
    return confirmTakeover(cli, name, plain(text), flags)
  }

  // It may never have been recorded, and scripts that deploy their environments must keep working.
  if (after === null || isSame(deployed, source)) return
  cli.stderr.write(`warning: ${plain(`This deploy replaces ${name}, which is not known to be ${kindOf(after)}`)}\n`)
}

async function confirmTakeover(
  cli: CliContext,
  name: string,
  text: string,
  flags: { force?: boolean | undefined },
): Promise<void> {
  if (flags.force) cli.stderr.write(`warning: ${text}\n`)
  else if (cli.input.isTTY) await confirm(cli, `${text} Replace ${plain(name)}?`, '--force')
  else throw usageError(`${text} To replace ${plain(name)}, use --force`)
}

/** Says that a deploy would undo newer commits. That may be intended, so it goes ahead. */
async function warnOfOlderCommit(
  cli: CliContext,
  name: string,
  folder: string,
  { commit }: DeploySource = {},
  running: DeploySource = {},
): Promise<void> {
  const gap = await findGap(folder, commit, running.commit)
  if (!gap) return

  const runs = `${name} runs ${[commitText(running), running.subject].filter(Boolean).join(' ')}`
  const warn = (text: string): void => void cli.stderr.write(`warning: ${plain(`${runs}, ${text}`)}\n`)

  if (gap === 'absent')
    warn(
      "which this checkout does not have, so this folder may be older. To keep that commit's changes, run git pull first",
    )
  else if (gap.ahead === 0)
    warn(
      `but this folder is at its ancestor ${commitText({ commit })}, ${plural(gap.behind, 'commit')} older. To keep the newer changes, run git pull first`,
    )
}

/** Returns the commits that a project runs, and that are known not to be in the history of the folder's commit. */
export async function lackedCommits(
  session: Session,
  project: ApiProject | undefined,
  folder: string,
  { commit }: DeploySource = {},
): Promise<string[]> {
  if (!project || commit === undefined) return []

  // Any other service has the code of the project's commit, even if an earlier commit was the last to change it.
  const differing = project.revision?.differing_services ?? []
  const statuses = differing.length > 0 ? await allDeployments(session) : []
  const others = statuses.map(({ deployment }) => deployment).filter(({ service }) => differing.includes(service))
  const running = new Set([project, ...others].flatMap(({ source }) => source?.commit ?? []))

  const lacked: string[] = []
  for (const each of running) if (await findGap(folder, commit, each)) lacked.push(each)
  return lacked
}

/** @returns undefined if the commit's history has the running commit, or if that is unknown */
async function findGap(
  folder: string,
  commit: string | undefined,
  running: string | undefined,
): Promise<{ ahead: number; behind: number } | 'absent' | undefined> {
  if (commit === undefined || running === undefined || commit.startsWith(running)) return undefined
  const ask = (...args: string[]): Promise<string | undefined> => git(folder, ...args).catch(() => undefined)

  const counts = await ask('rev-list', '--left-right', '--count', `${commit}...${running}`, '--')
  const [ahead, behind = 0] = counts?.split('\t').map(Number) ?? []
  if (ahead !== undefined && behind === 0) return undefined
  if (ahead === 0) return { ahead, behind }

  // A shallow clone, as in CI, lacks the older commits too.
  if ((await ask('rev-parse', '--is-shallow-repository')) !== 'false') return undefined
  return ahead === undefined ? 'absent' : { ahead, behind }
}

async function warnOfDuplicate(
  cli: CliContext,
  session: Session,
  service: string,
  source: DeploySource,
): Promise<void> {
  const names = (await allDeployments(session))
    .filter(({ deployment }) => deployment.project === undefined && isSame(deployment.source ?? {}, source))
    .map(({ deployment }) => deployment.service)
  if (names.length === 0) return
  const text = `${originText(source)} already runs as ${names.join(', ')}. This deploy adds a separate service, ${service}. To update ${names[0]} instead, use --name ${names[0]}`
  cli.stderr.write(`warning: ${plain(text)}\n`)
}

/** A missing remote proves nothing, because an archive of the same code has none. An application may also gain a package name later. */
function isDifferent(deployed: DeploySource, folder: DeploySource): boolean {
  const hasRemotes = deployed.remote !== undefined && folder.remote !== undefined
  if (hasRemotes && placeOf(deployed)?.toLowerCase() !== placeOf(folder)?.toLowerCase()) return true
  if (deployed.package === undefined) return false
  return folder.package === undefined ? !hasRemotes : folder.package !== deployed.package
}

function isSame(deployed: DeploySource, folder: DeploySource): boolean {
  const isComparable = (deployed.package && folder.package) || (deployed.remote && folder.remote)
  return Boolean(isComparable) && !isDifferent(deployed, folder)
}

function placeOf({ remote, path }: DeploySource): string | undefined {
  return remote !== undefined && path !== undefined ? `${remote}/${path}` : remote
}

function originText(source: DeploySource): string {
  const place = placeOf(source)
  if (source.package === undefined) return place ?? 'not a named package'
  return `package ${source.package}${place === undefined ? '' : ` (${place})`}`
}
