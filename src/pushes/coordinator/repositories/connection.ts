import { DeployError } from '../../../base/errors.ts'
import type { RepositoryRequest } from '../../contract/repository.ts'
import { defaultBranch, fingerprintOf, type Remote, scanHostKeys } from './git-remote.ts'
import { generateDeployKey } from './deploy-key.ts'
import { type findForge, type Forge, type ForgeAccess, siteOf } from './forge.ts'
import { checksErrorText } from './forge-checks.ts'
import type { RepositoryRecord } from './repository-record.ts'
import { withoutUser } from './repository-url.ts'
import type { WatcherNeeds } from './watcher-needs.ts'

/** A request to connect a repository or to change its settings, completed with the stored settings that it omits. */
export interface Connection {
  request: RepositoryRequest
  /** The stored record, if a repository is already connected under this name. */
  known: RepositoryRecord | undefined
  name: string
  project: string
  url: URL
  forgeUrl: URL | undefined
  token: string | undefined
  /** Undefined for the repository's default branch. */
  branch: string | undefined
  previews: string | undefined
  checks: RepositoryRecord['checks']
  isExternal: RepositoryRecord['isExternal']
}

interface ProbeNeeds extends Pick<WatcherNeeds, 'external' | 'listBranches' | 'checks'> {
  findForge: typeof findForge
}

interface ProbeResult {
  access: Omit<Remote, 'external'>
  branch: string
  forge: Forge | undefined
}

/** A connected repository keeps its URL and its project, and changes its branch only with `--switch-branch`. */
export function changeProblem({ request, known, name, project, branch }: Connection): string | undefined {
  if (!known) return undefined

  if (withoutUser(known.url) !== withoutUser(request.url) || known.project !== project)
    return `${name} already follows ${known.url}. To change that, first run: p2p repos remove ${name}`
  if (known.branch !== branch && !request.switchBranch)
    return `${name} follows the branch ${known.branch}. To deploy ${branch} in its place, add --switch-branch. To deploy it as an environment, add --environment NAME`
  return undefined
}

/** Checks that the options for reaching the repository and its forge fit together. */
export function accessOptionProblem({ request, url, forgeUrl, token, checks }: Connection): string | undefined {
  if (checks && token === undefined) return '--wait-for-checks requires --token'
  if (request.hostKey !== undefined && url.protocol !== 'ssh:') return '--host-key requires an SSH URL'
  if (forgeUrl && token === undefined) return '--forge-url requires --token'
  if (forgeUrl && !forgeUrl.protocol.startsWith('http')) return '--forge-url must be an HTTPS URL'
  return undefined
}

/**
 * Contacts the repository's server to pin its SSH host keys, check the branch and find the forge. Stores nothing.
 * @throws {DeployError}
 */
export async function probeRepository(
  needs: ProbeNeeds,
  connection: Connection,
  signal: AbortSignal,
): Promise<ProbeResult> {
  const { request, known, url, token, isExternal } = connection
  const external = isExternal && needs.external

  const access: ProbeResult['access'] = { url: request.url, token, deployKey: undefined, hostKeys: [] }
  if (url.protocol === 'ssh:') {
    access.deployKey = known?.deployKey ?? generateDeployKey()
    access.hostKeys = await hostKeysFor(url, request.hostKey, known, signal, external)
  }

  const remote: Remote = { ...access, external }
  const { branch, head } = await resolveBranch(needs, connection, remote, signal)
  const forge = await resolveForge(needs, connection, remote, signal)
  if (!connection.checks || token === undefined) return { access, branch, forge }

  return { access, branch, forge: await probeChecks(needs, forge, head ?? branch, { token, signal, external }) }
}

/** Refuses a forge or token with which every push would wait in vain. */
async function probeChecks(
  { checks }: ProbeNeeds,
  forge: Forge | undefined,
  ref: string,
  access: ForgeAccess,
): Promise<Forge> {
  if (forge?.kind === 'bitbucket') throw refused('Checks cannot be read from Bitbucket. Omit --wait-for-checks')
  if (!forge)
    throw refused(
      "Checks can be read only from GitHub, GitLab and Gitea, and no such API accepted the token. Check the token, give the forge's address with --forge-url, or use --no-wait-for-checks",
    )

  try {
    return await checks.probe(forge, ref, access)
  } catch (error) {
    access.signal.throwIfAborted()
    throw refused(checksErrorText(forge, error as Error))
  }
}

/** Returns the branch to follow, and its head. It must exist, but goes unchecked if an SSH server denies access. */
async function resolveBranch(
  { listBranches }: ProbeNeeds,
  connection: Connection,
  remote: Remote,
  signal: AbortSignal,
): Promise<{ branch: string; head: string | undefined }> {
  // Nobody can have added a deploy key that has yet to be shown.
  const ignoreRejectedKey = (error: unknown): undefined => {
    const isDenied = error instanceof DeployError && error.details['reason'] === 'access'
    if (!isDenied || connection.url.protocol !== 'ssh:') throw error
  }

  let { branch } = connection
  branch ??= await defaultBranch(remote, signal).catch(ignoreRejectedKey)
  branch ??= 'main'

  const branches = await listBranches(remote, [branch], signal).catch(ignoreRejectedKey)
  if (branches && !branches.has(branch))
    throw refused(`The repository has no branch ${branch}. Push it, or choose another with --branch`)
  return { branch, head: branches?.get(branch) }
}

/** Finds the forge whose API accepts the token. The stored forge stays unless the request has a token or forge URL. */
async function resolveForge(
  { findForge }: ProbeNeeds,
  { request, known, url, forgeUrl, token }: Connection,
  { external }: Remote,
  signal: AbortSignal,
): Promise<Forge | undefined> {
  const isChanged = request.token !== undefined || forgeUrl !== undefined
  if (token === undefined || !isChanged) return known?.forge

  const site = forgeUrl ?? (known?.forge && siteOf(known.forge))
  const forge = await findForge(url, site, token, signal, external)

  // Over HTTPS, a token may be meant only for cloning.
  const isTokenForApi = forgeUrl !== undefined || !url.protocol.startsWith('http')
  if (!forge && isTokenForApi)
    throw refused(
      "No API of GitHub, GitLab, Gitea or Bitbucket Cloud accepted the token. Check it, and give the forge's address with --forge-url",
    )
  return forge
}

/** Keys that are pinned change only if the admin names the new one. */
async function hostKeysFor(
  url: URL,
  expected: string | undefined,
  known: RepositoryRecord | undefined,
  signal: AbortSignal,
  external: Remote['external'],
): Promise<readonly string[]> {
  if (known && expected === undefined) return known.hostKeys
  const presented = await scanHostKeys(url, signal, external)
  const keys = presented.filter((key) => expected === undefined || fingerprintOf(key) === expected)
  if (keys.length > 0) return keys
  const found = presented.map(fingerprintOf).join(', ')
  throw refused(`${url.host} does not have the host key ${expected}, but ${found}. Check the URL and --host-key`)
}

/** Creates the error for a valid request about a repository that cannot be carried out. */
export function refused(message: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', message)
}
