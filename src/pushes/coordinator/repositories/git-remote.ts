import { hash } from 'node:crypto'
import { mkdtemp, realpath, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cutText } from '../../../base/text/cut-text.ts'
import { DeployError, RpcError } from '../../../base/errors.ts'
import { SecretMask } from '../../../base/secrets/secret-mask.ts'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import { tryChild } from '../../../platform/os/index.ts'
import { BRANCH_CHARACTERS_MAX } from '../../contract/repository.ts'
import { serveDeployKey } from './deploy-key.ts'
import { listOverHttp } from './list-over-http.ts'
import { parseRepositoryUrl, userOf } from './repository-url.ts'

const TIMEOUT_MS = 20_000
const OUTPUT_BYTES_MAX = 512 * 1_024

/** A repository's address and credentials. */
export interface Remote {
  url: string
  token?: string | undefined
  /** The private key, for SSH. */
  deployKey?: string | undefined
  /** The server's pinned keys, each as `TYPE BASE64`. */
  hostKeys: readonly string[]
  /** Set if every connection must lead outside the cluster. */
  external?: ExternalHosts | undefined
}

const BROKEN_CONNECTION_FIX = 'The connection broke off. If that keeps happening, check the server and the network'

/** The causes that git and ssh report only as text, each with its fix. */
const FAILURES: readonly [pattern: RegExp, reason: string, fix: string][] = [
  [
    /Host key verification failed/,
    'host-key',
    "The server's host key is not the pinned one. If it was replaced, run p2p repos add again with --host-key FINGERPRINT",
  ],
  [
    /(CONNECT tunnel failed, response|Received HTTP code) 403/,
    'protocol',
    'A redirect or a submodule leads to a private address or into the cluster. Only an admin can connect such a repository',
  ],
  [/Permission denied \(/, 'access', 'Add the deploy key to the repository. To show it, run: p2p repos'],
  [
    /Authentication failed|could not read (Username|Password)|returned error: 40[13]/,
    'access',
    'Check the URL, and run p2p repos add with --token and a token that can read the repository. If the token has its own user name, write the URL as https://NAME@HOST/PATH. Submodules and LFS files on other servers must be public',
  ],
  [
    /resolve host|connection refused|(failed|unable) to connect|unreachable|timed out|timeout|too slow|error: (429|5\d\d)/i,
    'network',
    'Check that the coordinators can reach the server',
  ],
  // A connection that breaks off, as ssh, git and git-lfs report it.
  [
    /connection (reset|closed)|closed by remote host|broken pipe|unexpected disconnect|hung up|\bEOF\b/i,
    'network',
    BROKEN_CONNECTION_FIX,
  ],
  // The same from curl, with GnuTLS or OpenSSL. Its codes stand for a partial or empty response, a failed handshake, send, receive or stream.
  [
    /curl (18|35|52|55|56|92)\b|Empty reply|transfer closed|GnuTLS recv error|TLS packet|non-properly terminated|pu(ll|sh) function|SSL_ERROR_SYSCALL/,
    'network',
    BROKEN_CONNECTION_FIX,
  ],
  [/transport '.*' not allowed/, 'protocol', 'Give the submodule a relative, SSH or HTTPS URL'],
  [
    /No url found for submodule/i,
    'submodule',
    'List it in .gitmodules, or remove it from the commit: git rm --cached PATH',
  ],
  [/Fetched in submodule path .* did not contain/, 'submodule', "Push the submodule's commit"],
  [/LFS is refused/, 'lfs', 'Ask an admin to remove the repository and connect it again'],
  [/git-lfs.*not found/, 'lfs', 'Install git-lfs on every coordinator'],
  [/certificate/i, 'tls', "Add the server's certificate authority to the trust store of every coordinator"],
  [
    /not found|not exported|does not appear to be|Cannot find repo/i,
    'access',
    'Check the URL, and that the deploy key or token can read the repository',
  ],
]

const SUBMODULE_FIX =
  "Give it a relative URL and access for the repository's token or deploy key (GitHub allows a key for only one repository), or a public HTTPS URL"

/** Turns the error output of git into an error with the cause and the fix. */
export function gitError(lines: readonly string[]): DeployError {
  const relevant = lines.filter((line) => /\w/.test(line.replace(/^(remote|error):/, '')))
  const found = FAILURES.find(([pattern]) => relevant.some((line) => pattern.test(line)))
  const [pattern = /^(fatal|error|ssh):/, reason, fix = 'Check that git clone works with this URL'] = found ?? []
  const cause = relevant.find((line) => pattern.test(line)) ?? relevant.at(-1) ?? 'git failed'
  const text = cutText(cause.replace(/^(fatal|error): |\p{Cc}|[.\s]+$/gu, ''), 300)
  const [, submodule] = /clone of '(.*?)' into submodule path/.exec(relevant.join('\n')) ?? []
  const message =
    submodule === undefined || reason === 'network' || reason === 'protocol'
      ? `${text}. ${fix}`
      : `the submodule ${cutText(submodule, 200)} cannot be read: ${text}. ${SUBMODULE_FIX}`
  return new DeployError('P2P_DEPLOY_REFUSED', message, { reason })
}

/**
 * Provides the variables with which git reaches a repository, and the directory that they name. No file there holds a secret. Git offers
 * the token only to the repository's own origin, and ssh refuses every server without a pinned key before it signs in.
 */
export async function withGitAccess<T>(
  { url: text, token, deployKey, hostKeys, external }: Remote,
  use: (env: Record<string, string>, directory: string) => Promise<T>,
): Promise<T> {
  const url = parseRepositoryUrl(text, token)
  const server = url.port === '' || url.port === '22' ? hostOf(url) : `[${hostOf(url)}]:${url.port}`
  // ssh then connects to the checked address, also for a submodule that names another server.
  const pinned = external ? [`HostName=${await externalAddress(url, external)}`, `'HostKeyAlias=${server}'`] : []
  const directory = await realpath(await mkdtemp(join(tmpdir(), 'p2p-git-')))
  const env: Record<string, string> = {
    HOME: directory,
    LC_ALL: 'C',
    GIT_CEILING_DIRECTORIES: join(directory, '..'),
    GIT_CONFIG_NOSYSTEM: '1',
    GIT_TERMINAL_PROMPT: '0',
    GIT_ALLOW_PROTOCOL: `https:ssh:${url.protocol.slice(0, -1)}`,
    GIT_HTTP_LOW_SPEED_LIMIT: '1',
    GIT_HTTP_LOW_SPEED_TIME: '120',
    GIT_SSH_VARIANT: 'ssh',
    GIT_SSH_COMMAND: `ssh -F /dev/null ${[...SSH_OPTIONS, ...pinned].map((option) => `-o ${option}`).join(' ')}`,
    // Git does not read this variable if it is linked with GnuTLS.
    ...(process.env['SSL_CERT_FILE'] && { GIT_SSL_CAINFO: process.env['SSL_CERT_FILE'] }),
  }
  let stopAgent: (() => void) | undefined
  let stopProxy: (() => void) | undefined
  try {
    if (external) {
      const proxy = await external.serveProxy()
      stopProxy = proxy.stop
      Object.assign(env, { https_proxy: proxy.url, http_proxy: proxy.url, GIT_ALLOW_PROTOCOL: 'https:ssh' })
    }
    if (deployKey !== undefined) {
      await writeFile(join(directory, 'known_hosts'), hostKeys.map((key) => `${server} ${key}\n`).join(''))
      env['SSH_AUTH_SOCK'] = join(directory, 'agent')
      stopAgent = await serveDeployKey(deployKey, env['SSH_AUTH_SOCK'])
    } else if (token !== undefined) {
      const helper = '!f() { echo username=$FORGE_USER; printf password=%s \\"$FORGE_TOKEN\\"; echo; }; f'
      await writeFile(join(directory, '.gitconfig'), `[credential "${url.origin}"]\nhelper = "${helper}"\n`)
      env['FORGE_USER'] = userOf(text)
      env['FORGE_TOKEN'] = token
    }
    return await use(env, directory)
  } finally {
    stopAgent?.()
    stopProxy?.()
    await rm(directory, { recursive: true, force: true })
  }
}

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED @throws {DeployError} P2P_DEPLOY_REFUSED */
function externalAddress(url: URL, external: ExternalHosts): Promise<string> {
  return external.addressOf(hostOf(url)).catch((error: unknown) => {
    throw error instanceof RpcError ? error : gitError([`Could not resolve host ${url.hostname}`])
  })
}

const SSH_OPTIONS = [
  'BatchMode=yes',
  'ConnectTimeout=10',
  'ServerAliveInterval=20',
  'StrictHostKeyChecking=yes',
  'UpdateHostKeys=no',
  'CheckHostIP=no',
  'GlobalKnownHostsFile=/dev/null',
  'UserKnownHostsFile="$HOME/known_hosts"',
  // Otherwise ssh would also try the keys of the node's user.
  'IdentityFile=/dev/null',
]

/**
 * Returns the commit of each branch that may match one of the patterns. Other refs, such as those of pull requests, are never requested.
 * @throws {DeployError} P2P_DEPLOY_REFUSED
 */
export async function listBranches(
  remote: Remote,
  patterns: readonly string[],
  signal: AbortSignal,
): Promise<Map<string, string>> {
  const limits = { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS / 4)]), bytesMax: OUTPUT_BYTES_MAX }
  const output =
    (remote.external ? undefined : await listOverHttp(remote, patterns, limits)) ??
    (await listWithGit(
      remote,
      '--heads',
      patterns.map((pattern) => `refs/heads/${pattern}`),
      signal,
    ))
  const found = output.matchAll(/^([\da-f]{40}|[\da-f]{64})\trefs\/heads\/([^\n]+)/gm)
  const branches = [...found].map(([, commit = '', branch = '']) => [branch, commit] as const)
  return new Map(branches.filter(([branch]) => branch.length <= BRANCH_CHARACTERS_MAX))
}

/** Returns the branch that a clone checks out, if it exists. @throws {DeployError} P2P_DEPLOY_REFUSED */
export async function defaultBranch(remote: Remote, signal: AbortSignal): Promise<string | undefined> {
  return /^ref: refs\/heads\/(\S{1,255})\tHEAD$/m.exec(await listWithGit(remote, '--symref', ['HEAD'], signal))?.[1]
}

async function listWithGit(
  remote: Remote,
  option: string,
  refs: readonly string[],
  signal: AbortSignal,
): Promise<string> {
  const args = ['ls-remote', option, '--', remote.url, ...refs]
  const { isOk, output, errors } = await withGitAccess(remote, (env, cwd) => run('git', args, { env, cwd, signal }))
  if (!isOk) throw gitError(new SecretMask([remote.token ?? '']).text(errors).split('\n'))
  return output
}

/** Returns the keys that an SSH server presents. @throws {DeployError} P2P_DEPLOY_REFUSED */
export async function scanHostKeys(url: URL, signal: AbortSignal, external?: ExternalHosts): Promise<string[]> {
  const host = external ? await externalAddress(url, external) : hostOf(url)
  const { output } = await run('ssh-keyscan', ['-T', '10', '-p', url.port || '22', host], { signal })
  const keys = [...output.matchAll(/^[^#\s]+ ([\w@.-]+ [\w+/=]+)$/gm)].map(([, key = '']) => key)
  if (keys.length > 0) return keys.sort()
  const message = `No SSH server responds at ${url.host}. Check the URL, and that the coordinators can reach the server`
  throw new DeployError('P2P_DEPLOY_REFUSED', message)
}

/** Returns the fingerprint of a host key, as ssh prints it. */
export function fingerprintOf(key: string): string {
  return `SHA256:${hash('sha256', Buffer.from(key.split(' ')[1] ?? '', 'base64'), 'base64').replace(/=+$/, '')}`
}

function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[|\]$/g, '').toLowerCase()
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED if the program does not run to its end */
async function run(
  program: string,
  args: readonly string[],
  { env, cwd, signal }: { env?: Record<string, string>; cwd?: string; signal: AbortSignal },
): Promise<{ isOk: boolean; output: string; errors: string }> {
  const options = { cwd, signal, env: { PATH: process.env['PATH'], ...env }, maxBuffer: OUTPUT_BYTES_MAX }
  const { error, stdout, stderr } = await tryChild(program, args, { ...options, timeout: TIMEOUT_MS })
  if (!error || typeof error.code === 'number') return { isOk: !error, output: stdout, errors: stderr }
  signal.throwIfAborted()

  const causes: Record<string, string> = {
    ENOENT: `${program} is not installed. Install git and the OpenSSH client on every coordinator`,
    ERR_CHILD_PROCESS_STDIO_MAXBUFFER: 'Too many branches match. Use a narrower pattern for --previews',
  }
  const late = `The server did not respond within ${TIMEOUT_MS / 1_000} s. Check that the coordinators can reach it`
  throw new DeployError('P2P_DEPLOY_REFUSED', causes[error.code ?? ''] ?? (error.killed ? late : error.message))
}
