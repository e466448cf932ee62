import { mkdir, mkdtemp, realpath, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { cutText } from '../../../base/text/cut-text.ts'
import { messageOf } from '../../../base/errors.ts'
import { SecretMask } from '../../../base/secrets/secret-mask.ts'
import { abortAfter, type Clock, HOUR_MS, MINUTE_MS } from '../../../base/time.ts'
import type { BuildProcess, ServiceHost } from '../../../runtime/index.ts'
import { removeCache } from '../../../builds/build-caches.ts'
import type { OutputTail } from '../../../deploy/output-tail.ts'
import type { PushClientInput } from '../../contract/repository.ts'
import { FILE_REPORT, type FileReport, STORED_BYTES_MAX } from '../../contract/stored-file.ts'
import type { AttemptResult } from '../../plan/pushes.ts'
import { gitError, type Remote, withGitAccess } from './git-remote.ts'

const CHECKOUT_MINUTES_MAX = 10
/** The deploy's own steps have limits. This one only ends a client that hangs. */
const CLIENT_HOURS_MAX = 3
const MEMORY_MB = 2_048
const DISK_CHECK_MS = 250
/** A job is stopped before it takes the last of the disk from the vault: this much, or a tenth of a small disk. */
const RESERVED_BYTES = 1_024 ** 3
/** The client's exit code for an error that may pass. */
const TEMPORARY_FAILURE = 75

/** The checkout's exit code for a commit that asks to be skipped. */
const HAS_SKIP_MARKER = 42
const SKIP_MARKER = String.raw`\[(skip[ -](ci|cd|deploy)|(ci|cd|deploy)[ -]skip|no ci)\]`

/** Takes the URL, the commit and a pattern for its message. Its last line is the commit's subject. */
const CHECKOUT = `set -e
exec 2>&1
git init --quiet
git remote add origin "$1"
git fetch --quiet --depth 1 --no-tags origin "$2"
git checkout --quiet --detach "$2"
git submodule --quiet update --init --recursive --depth 1
git log -1 --format='Checked out %h %s'
if git log -1 --format=%B | grep -Eiq "$3"; then exit ${HAS_SKIP_MARKER}; fi`

/** `required` makes a checkout fail without git-lfs, instead of deploying pointer files. */
const LFS_FILTER = '[filter "lfs"]\nprocess = git-lfs filter-process\nrequired = true\n'

/** git-lfs follows any address that the commit or the server names, and uses no proxy for loopback. */
const NO_LFS_FILTER =
  '[filter "lfs"]\nsmudge = "echo Git LFS is refused in a repository that an owner has connected >&2; false"\nrequired = true\n'

export interface PushJobNeeds {
  clock: Clock
  nodeId: string
  host: Pick<ServiceHost, 'runBuildProcess'>
  /** The command that starts the client, and the files that it needs. */
  client: { command: readonly string[]; readable: readonly string[] }
  /** Returns how the client reaches this node: `P2P_URL` and `P2P_FINGERPRINT`. */
  connection: () => Record<string, string>
  disk: (path: string) => Promise<{ totalBytes: number; freeBytes: number }>
  /** Holds the checkouts while their jobs run. */
  directory: string
}

export interface PushJob {
  /** Without a URL, nothing is checked out. */
  remote: Remote
  commit: string
  input: PushClientInput
  log: OutputTail
  maySkip: boolean
  /** The client continues once this has resolved. */
  onFile: (report: FileReport) => Promise<void>
  signal: AbortSignal
}

/**
 * Checks a commit out and deploys it, in two sandboxes: the first has the repository's credential, and the second the cluster's token. The
 * commit controls the files, so this process never opens one.
 */
export async function runPushJob(needs: PushJobNeeds, job: PushJob): Promise<AttemptResult> {
  await mkdir(needs.directory, { recursive: true, mode: 0o700 })
  const work = await realpath(await mkdtemp(join(needs.directory, 'job-')))
  const full = new AbortController()
  const checkDisk = async (): Promise<void> => {
    const { totalBytes, freeBytes } = await needs.disk(needs.directory)
    if (freeBytes < Math.min(RESERVED_BYTES, totalBytes / 10))
      full.abort(new Error("The leader's disk is almost full. Free up space, or make the repository smaller"))
  }
  const watch = needs.clock.every(DISK_CHECK_MS, () => void checkDisk().catch(() => {}))
  try {
    return await checkOutAndDeploy(needs, { ...job, signal: AbortSignal.any([job.signal, full.signal]) }, work)
  } finally {
    watch.cancel()
    await removeCache(work)
  }
}

async function checkOutAndDeploy(
  { clock, nodeId, host, client, connection }: PushJobNeeds,
  { remote, commit, input, log, maySkip, onFile, signal: stopped }: PushJob,
  work: string,
): Promise<AttemptResult> {
  // Compose names a project after its folder.
  const checkout = join(work, 'source', input.project)
  const home = join(work, 'home')
  for (const path of [checkout, home]) await mkdir(path, { recursive: true })
  const mask = new SecretMask([
    input.token,
    remote.token ?? input.token,
    ...Object.entries(input.variables.values).flatMap(([name, value]) =>
      input.variables.plain?.includes(name) ? [] : value,
    ),
  ])
  const failed = new AbortController()
  const signal = AbortSignal.any([stopped, failed.signal])
  const run = (what: string, limitMs: number, process: Pick<BuildProcess, 'command' | 'env'> & Partial<BuildProcess>) =>
    abortAfter(clock, limitMs, { signal, late: () => new Error(what) }, async (signal) => {
      const { code, ranOutOfMemory } = await host.runBuildProcess({
        cwd: checkout,
        path: [],
        writable: [work],
        readable: [],
        memoryMb: MEMORY_MB,
        isUrgent: true,
        signal,
        takeOutput: (...streams) => streams.forEach((stream) => log.follow(stream, mask)),
        ...process,
      })
      if (ranOutOfMemory) throw new Error(`The job needed more than ${MEMORY_MB} MB of memory`)
      return code
    })
  let subject: string | undefined
  log.add([`Running on ${nodeId}`])
  try {
    if (remote.url !== '') {
      const fetched = await withGitAccess(remote, async (access, directory) => {
        await writeFile(join(directory, '.gitconfig'), remote.external ? NO_LFS_FILTER : LFS_FILTER, {
          flag: 'a',
        })
        return run(`The checkout took more than ${CHECKOUT_MINUTES_MAX} minutes`, CHECKOUT_MINUTES_MAX * MINUTE_MS, {
          command: ['/bin/sh', '-c', CHECKOUT, 'sh', remote.url, commit, SKIP_MARKER],
          env: { ...access, TMPDIR: home, GIT_DEFAULT_HASH: commit.length === 40 ? 'sha1' : 'sha256' },
          readable: [directory],
        })
      })
      if (fetched !== 0 && fetched !== HAS_SKIP_MARKER) {
        const { message, details } = gitError(log.lines.slice(1))
        const state = fetched === null || details['reason'] === 'network' ? 'interrupted' : 'failed'
        return { state, message: `The checkout failed: ${message}` }
      }
      subject = cutText(log.lines.at(-1)?.replace(/^Checked out \w+ ?/, '') ?? '', 100)
      if (fetched === HAS_SKIP_MARKER && maySkip) return { state: 'succeeded', subject, skip: 'marker' }
    }
    await writeFile(join(home, '.gitconfig'), LFS_FILTER, { flag: 'wx' })
    const before = log.total
    let stdin: Writable | undefined
    const code = await run(`The deploy took more than ${CLIENT_HOURS_MAX} hours`, CLIENT_HOURS_MAX * HOUR_MS, {
      command: client.command,
      env: { ...connection(), HOME: home, TMPDIR: home, NO_COLOR: '1' },
      readable: client.readable,
      takeInput(stream) {
        stdin = stream.on('error', () => {})
        // JSON may contain characters at which the client's reader would end the line.
        stdin.write(`${Buffer.from(JSON.stringify(input)).toString('base64')}\n`)
      },
      takeOutput(stdout, stderr) {
        log.follow(stderr, mask)
        readReport(stdout)
          .then((report) => report && onFile(report))
          .then(
            () => stdin?.end(),
            (error: unknown) => failed.abort(error),
          )
      },
    })
    failed.signal.throwIfAborted()
    if (code === 0) return { state: 'succeeded', subject }
    const state = code === null || code === TEMPORARY_FAILURE ? 'interrupted' : 'failed'
    return { state, subject, message: failureIn(log.total > before ? log.lines.slice(before - log.total) : []) }
  } catch (error) {
    log.add([messageOf(error)])
    return { state: 'interrupted', subject, message: messageOf(error) }
  }
}

/** @returns undefined if the client exits without a report */
async function readReport(stdout: Readable): Promise<FileReport | undefined> {
  const tooLarge = new Error('The proposed p2p.yaml cannot be stored. Run p2p init --from . in a clone, and commit it')
  let line = ''
  try {
    for await (const chunk of stdout.setEncoding('utf8').iterator({ destroyOnReturn: false })) {
      line += String(chunk)
      if (line.length > 2 * STORED_BYTES_MAX) throw tooLarge
      if (!line.endsWith('\n')) continue
      const { data } = FILE_REPORT.safeParse(JSON.parse(line))
      if (!data) throw tooLarge
      return data
    }
    return undefined
  } finally {
    stdout.resume()
  }
}

/** Picks the line of the client's output that best explains its failure. */
function failureIn(lines: readonly string[]): string {
  const label = /^\s*(error|refused|Failed): /
  const index = lines.findIndex((line) => label.test(line))
  const line = (lines.at(index) ?? 'The deploy was killed').replace(label, '')
  // A colon introduces a list of problems.
  return index >= 0 && line.endsWith(':') ? `${line} ${lines[index + 1]?.trim() ?? ''}` : line
}
