import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CliError, messageOf, usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'

/** Login to one cluster, as `p2p login` stores it. */
export interface Login {
  url: string
  cluster: string
  /** Root certificate, PEM. */
  ca_certificate: string
  access_token: string
  expires_at_ms: number
  role: string
  /** Name of the user; absent for a login by operator credential. */
  name?: string
  /** Set for a service account, whose token does not expire. */
  is_program?: true
  /** Set if the service account's token can do more than its role. */
  program?: 'deploy' | 'agent'
  /** Set if `p2p login` has found that the cluster is not below the version floor. */
  is_supported?: true | undefined
  /** Single-use refresh token for a user's session. */
  refresh_token?: string
  /** When the session expires, regardless of refreshes. */
  session_ends_at_ms?: number
  /** Operator credential file, which is reread when the token expires. Empty for other kinds of sign-in. */
  credential_file: string
  /** The URL that the credential file contained at sign-in. If the file now has a different URL, the coordinator has changed. */
  credential_url: string
}

/** The coordinators of a cluster that has, or had, several. */
export interface CoordinatorUrls {
  /** URL of the login that these addresses belong to. */
  url: string
  /** The URL to try first. */
  leader: string
  coordinators: string[]
}

interface LoginFile {
  profiles: Record<string, Login>
}

export const DEFAULT_PROFILE = 'default'
const PROFILE_NAME = /^[A-Za-z0-9][A-Za-z0-9_-]{0,31}$/

/** Files of one profile, in the user's configuration folder. */
export interface ProfileFiles {
  login: string
  curl: string
  ca: string
  coordinators: string
}

/**
 * Returns the paths of a profile's files in `$XDG_CONFIG_HOME/p2p`, `%APPDATA%\p2p` or `~/.config/p2p`.
 * @throws {CliError} P2P_CLI_USAGE if the profile name is invalid
 */
export function profileFiles(cli: CliContext, profile: string): ProfileFiles {
  if (!PROFILE_NAME.test(profile)) {
    throw usageError(`Invalid profile name "${profile}": use up to 32 letters, digits, "-" or "_"`)
  }
  const { XDG_CONFIG_HOME, APPDATA } = cli.environment
  const base = cli.platform === 'win32' && APPDATA ? APPDATA : XDG_CONFIG_HOME || join(cli.homeDirectory, '.config')
  const suffix = profile === DEFAULT_PROFILE ? '' : `-${profile}`
  const folder = join(base, 'p2p')
  return {
    login: join(folder, 'login.json'),
    curl: join(folder, `curlrc${suffix}`),
    ca: join(folder, `ca${suffix}.pem`),
    coordinators: join(folder, `coordinators${suffix}.json`),
  }
}

export function readLogin(cli: CliContext, profile: string): Login | undefined {
  return readAll(profileFiles(cli, profile).login).profiles[profile]
}

/** Stores the login and writes a curl config for it. All files have mode 0600. */
export function writeLogin(cli: CliContext, profile: string, login: Login): ProfileFiles {
  const files = profileFiles(cli, profile)
  mkdirSync(join(files.login, '..'), { recursive: true, mode: 0o700 })
  const { profiles } = readAll(files.login)
  writePrivate(files.login, `${JSON.stringify({ profiles: { ...profiles, [profile]: login } }, null, 2)}\n`)
  writePrivate(files.ca, login.ca_certificate)
  // curl treats a backslash in quotes as an escape, and accepts forward slashes on every platform.
  const caPath = files.ca.replaceAll('\\', '/')
  writePrivate(files.curl, `cacert = "${caPath}"\nheader = "Authorization: Bearer ${login.access_token}"\n`)
  return files
}

/** @returns undefined if no addresses are stored or the file is corrupt. The next response lists them again. */
export function readCoordinators(cli: CliContext, profile: string): CoordinatorUrls | undefined {
  try {
    const known = JSON.parse(readFileSync(profileFiles(cli, profile).coordinators, 'utf8')) as CoordinatorUrls
    return [known.url, known.leader, ...known.coordinators].every((url) => URL.canParse(url)) ? known : undefined
  } catch {
    return undefined
  }
}

/**
 * Stores the coordinators' addresses. They have their own file because any command may write them without a lock, which must never undo
 * another command's token refresh. A failure is only a warning, because the request itself has succeeded.
 */
export function writeCoordinators(cli: CliContext, profile: string, known: CoordinatorUrls): void {
  const path = profileFiles(cli, profile).coordinators
  try {
    mkdirSync(join(path, '..'), { recursive: true, mode: 0o700 })
    writePrivate(path, `${JSON.stringify(known, null, 2)}\n`, `${path}.${crypto.randomUUID()}`)
  } catch (error) {
    cli.stderr.write(`warning: could not save the coordinators' addresses in ${path}: ${messageOf(error)}\n`)
  }
}

/** @returns false if the profile did not exist */
export function removeLogin(cli: CliContext, profile: string): boolean {
  const files = profileFiles(cli, profile)
  const { profiles } = readAll(files.login)
  const isKnown = Object.hasOwn(profiles, profile)
  if (isKnown) {
    const { [profile]: _gone, ...others } = profiles
    writePrivate(files.login, `${JSON.stringify({ profiles: others }, null, 2)}\n`)
  }
  rmSync(files.curl, { force: true })
  rmSync(files.ca, { force: true })
  rmSync(files.coordinators, { force: true })
  return isKnown
}

function readAll(path: string): LoginFile {
  if (!existsSync(path)) return { profiles: {} }
  try {
    const file = JSON.parse(readFileSync(path, 'utf8')) as LoginFile
    if (typeof file.profiles === 'object' && file.profiles !== null) return file
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
  }
  throw new CliError('P2P_CLI_NOT_LOGGED_IN', `${path} is corrupt. Delete it and run "p2p login"`, { path })
}

/** Writes a file atomically, without ever making it readable by other users. */
export function writePrivate(path: string, text: string, draft = `${path}.new`): void {
  rmSync(draft, { force: true })
  writeFileSync(draft, text, { mode: 0o600, flag: 'wx' })
  renameSync(draft, path)
}
