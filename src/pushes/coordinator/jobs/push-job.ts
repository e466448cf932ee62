import { mkdir, mkdtemp, realpath, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { toCamelCase } from '../../../base/json/field-names.ts'
import { abortAfter, type Clock, HOUR_MS } from '../../../base/time.ts'
import { removeCache } from '../../../builds/build-caches.ts'
import type { ServiceHost } from '../../../runtime/index.ts'
import { PUSH_RESULT, type PushResult, RESULT_BYTES_MAX } from '../../contract/push-result.ts'
import type { PushClientInput } from '../../contract/repository.ts'
import { type Checkout, type CheckoutChoice, checkOut, LFS_FILTER, type JobSandbox } from './check-out.ts'

/** Large images take long to copy, so this only ends a client that hangs. */
const CLIENT_HOURS_MAX = 3
const MEMORY_MB = 2_048
const DISK_CHECK_MS = 250
/** A job is stopped before it takes the last of the disk from the vault: this much, or a tenth of a small disk. */
const RESERVED_BYTES = 1_024 ** 3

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

export interface PushJob extends CheckoutChoice {
  input: PushClientInput
  maySkip: boolean
  signal: AbortSignal
}

export interface PushJobResult {
  /** Absent if the project has no repository, or the checkout has failed. */
  checkout?: Checkout | undefined
  /** `skipped` means that the commit's message asks for that. */
  result: PushResult | { kind: 'skipped' }
}

/**
 * Checks a commit out and packs it, in two sandboxes: the first has the repository's credential, and the second the cluster's token. The
 * commit controls the files, so this process never opens one.
 */
export async function runPushJob(needs: PushJobNeeds, job: PushJob): Promise<PushJobResult> {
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
    return await checkOutAndPack(needs, { ...job, signal: AbortSignal.any([job.signal, full.signal]) }, work)
  } finally {
    watch.cancel()
    await removeCache(work)
  }
}

async function checkOutAndPack(needs: PushJobNeeds, job: PushJob, work: string): Promise<PushJobResult> {
  const sandbox = await createSandbox(needs, job, work)
  job.log.write(`Running on ${needs.nodeId}`)
  if (job.remote.url === '') return { result: await pack(needs, sandbox, job.input) }

  const checkout = await checkOut(sandbox, job)
  if (checkout.kind === 'failure') return { result: checkout }
  if (checkout.hasSkipMarker && job.maySkip) return { checkout, result: { kind: 'skipped' } }

  return { checkout, result: await pack(needs, sandbox, job.input) }
}

async function createSandbox({ clock, host }: PushJobNeeds, job: PushJob, work: string): Promise<JobSandbox> {
  // Compose names a project after its folder.
  const cwd = join(work, 'source', job.input.project)
  const home = join(work, 'home')
  for (const path of [cwd, home]) await mkdir(path, { recursive: true })

  const run: JobSandbox['run'] = async (process, { limitMs, lateMessage }) => {
    const chunks: Buffer[] = []
    let outputBytes = 0
    const collect = (chunk: Buffer): void => {
      outputBytes += chunk.length
      if (outputBytes <= RESULT_BYTES_MAX) chunks.push(chunk)
    }

    const limit = { signal: job.signal, late: () => new Error(lateMessage) }
    const { code, ranOutOfMemory } = await abortAfter(clock, limitMs, limit, (signal) =>
      host.runBuildProcess({
        ...process,
        cwd,
        path: [],
        writable: [work],
        memoryMb: MEMORY_MB,
        isUrgent: !job.input.rehearsal,
        signal,
        takeOutput(stdout, stderr) {
          stdout.on('data', collect)
          job.log.follow(stderr)
        },
      }),
    )
    if (ranOutOfMemory) throw new Error(`The job needed more than ${MEMORY_MB} MB of memory`)

    return { code, output: Buffer.concat(chunks).toString(), isTruncated: outputBytes > RESULT_BYTES_MAX }
  }
  return { home, run }
}

async function pack(needs: PushJobNeeds, { home, run }: JobSandbox, input: PushClientInput): Promise<PushResult> {
  await writeFile(join(home, '.gitconfig'), LFS_FILTER, { flag: 'wx' })

  const { code, output, isTruncated } = await run(
    {
      ...needs.client,
      env: { ...needs.connection(), HOME: home, TMPDIR: home, NO_COLOR: '1' },
      takeInput: (stdin) => void stdin.on('error', () => {}).end(JSON.stringify(input)),
    },
    { limitMs: CLIENT_HOURS_MAX * HOUR_MS, lateMessage: `The job took more than ${CLIENT_HOURS_MAX} hours` },
  )

  if (code === null) return { kind: 'failure', message: 'The job was killed', isTemporary: true }
  if (code !== 0) return failure(`The job crashed with exit code ${code}. See its log`)
  if (isTruncated)
    return failure(`The project's settings exceed ${RESULT_BYTES_MAX / 1_024} KiB. Move large values into files`)
  return parsePushResult(output)
}

/** Turns anything but a valid result into a failure. */
export function parsePushResult(output: string): PushResult {
  let value: unknown
  try {
    value = JSON.parse(output)
  } catch {
    // The parser's message would quote the output, which may contain a secret.
    return failure('The job returned no readable result. See its log')
  }

  const { data, error } = PUSH_RESULT.safeParse(value)
  if (data) return toCamelCase(data)

  const { path = [], message } = error.issues[0] ?? {}
  if (path[0] === 'file')
    return failure('The proposed p2p.yaml cannot be stored. Run p2p init --from . in a clone, and commit it')
  return failure(`The project file gives an invalid ${path.join('.') || 'result'}: ${message}`)
}

function failure(message: string): PushResult {
  return { kind: 'failure', message, isTemporary: false }
}
