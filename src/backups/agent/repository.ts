import { posix } from 'node:path'
import { escape, unescape } from 'node:querystring'
import { z } from 'zod'
import { cutText } from '../../base/text/cut-text.ts'
import { abortAfter, type Clock, HOUR_MS, isoTime, MINUTE_MS, untilAborted } from '../../base/time.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'
import type { LogRepository } from '../../databases/engines/engine.ts'
import {
  BACKUP_ID,
  COPIED_SERVER,
  SERVICE_BACKUP,
  type BackupFormat,
  type BackupSettings,
  type ServiceBackup,
} from '../contract/service-backups.ts'
import { BACKUPS_MAX, MISSING_REMEDY } from '../contract/backup-task.ts'
import { ResticError, type ResticProcess, startRestic } from './restic-process.ts'

/** The name of the one file in each snapshot. It tells a later restore, or a user with plain restic, what the file holds. */
const FILE_NAMES: Readonly<Record<BackupFormat, string>> = {
  files: 'data.tar',
  dump: 'dump',
  postgres: 'postgres.sql',
  'postgres-copy': 'base.tar',
  mysql: 'mysql.sql',
  mongodb: 'mongodb.archive',
  redis: 'dump.rdb',
  objects: 'objects.tar',
}

/** Snapshots without this tag belong to other programs, and are neither listed nor removed. */
const TAG = '--tag=p2p'
/** A bucket's interim backups have another tag and file name. So retention policies do not count them, and nobody mistakes one for a full backup. */
const INTERIM = { tag: '--tag=p2p-interim', file: 'changes.tar' }

const KEEP_FLAGS: Readonly<Record<string, string>> = { h: 'hourly', d: 'daily', w: 'weekly', m: 'monthly', y: 'yearly' }
const OPEN_MS_MAX = 2 * MINUTE_MS
/** A transfer fails if restic neither reads nor writes for this long, so that a hung destination cannot keep a service stopped. */
const STALL_MS_MAX = 5 * MINUTE_MS
const RETRIES_MAX = { opening: 2, transfer: 20 }
/** Checking and pruning are silent until they finish, and take hours in a large repository on a slow line. */
const MAINTENANCE_MS_MAX = 12 * HOUR_MS
const OUTPUT_CHARACTERS_MAX = 16 * 1_024 * 1_024

const SNAPSHOTS = z
  .array(
    z.object({ id: z.string(), time: z.string(), paths: z.array(z.string()), tags: z.array(z.string()).nullish() }),
  )
  .nullable()
const POLICY_RESULT = z.array(z.object({ keep: SNAPSHOTS, remove: SNAPSHOTS })).nullable()
const SUMMARY = z.object({ snapshot_id: z.string(), total_bytes_processed: z.number(), data_added: z.number() })

/** restic has no exit codes for these before 0.17. The first match counts. */
const CAUSES = [
  [
    'key',
    /wrong password|no key found/i,
    'The repository has a different key. Choose another destination, or put that key in a secret and pass it to p2p backups set with --key-secret',
  ],
  [
    'full',
    /no space left|quota exceeded|not enough space/i,
    'Free up space at the destination and in the temporary directory of the node, or keep fewer backups with p2p backups set and --keep',
  ],
  [
    'ssh',
    /permission denied \(|host key verification/i,
    "Let the node's user sign in there with ssh, without a prompt",
  ],
  [
    'credentials',
    /access ?denied|signature|access key|forbidden|unauthorized|no credentials/i,
    "Check the destination's credentials, which p2p backups set takes with --credentials",
  ],
  ['permissions', /permission denied|read-only file system/i, "Make the destination writable by the node's user"],
  [
    'locked',
    /already locked/i,
    'Wait for the other restic process. A lock that another machine has left is removed once it is 30 minutes old',
  ],
  [
    'unreachable',
    // Go names the request if it got no response. restic then asks whether there is a repository, as it does for a missing one.
    /connection re(?:fused|set)|no such host|timeout|unreachable|x509|\b(?:Head|Get|Post|Put) \\?"https?:/i,
    'Check that this node can reach the destination',
  ],
  [
    'missing',
    /Is there a repository|repository does not exist|bucket does not exist/i,
    `The repository is missing. ${MISSING_REMEDY}`,
  ],
  [
    'forgotten',
    /no matching ID/i,
    'The repository no longer has this backup. List the others with p2p backups and --scan',
  ],
  [
    'damaged',
    /ciphertext|decrypting|invalid data|hash|not found in|does not exist|no such file|EOF|too short|contains errors/i,
    'The repository may be damaged. Examine it with "restic check --read-data", or choose a new destination with p2p backups set',
  ],
] as const

class RepositoryError extends Error {
  readonly kind: (typeof CAUSES)[number][0] | undefined

  constructor(place: string, output: string) {
    // The name of a service may contain any of the words.
    const words = output.replaceAll(place, '').replaceAll(`/${posix.basename(place)}/`, '/')
    const [kind, , remedy] = CAUSES.find(([, pattern]) => pattern.test(words)) ?? []
    const lines = output.split('\n').map((line) => /"message":"(.*)"/.exec(line)?.[1]?.split('\\n')[0] ?? line)
    const line = lines.findLast((each) => /Fatal:|error|locked/i.test(each)) ?? lines.at(-1) ?? ''
    const cause = cutText(line.replace(/Fatal: |returned error, retrying after \S+ /g, '').replace(/\.$/, ''), 500)
    super(`${place}: ${cause}${remedy ? `. ${remedy}` : ''}`)
    this.kind = kind
  }
}

/** Returns why restic failed, if that is known. */
export function failureKindOf(error: unknown): RepositoryError['kind'] {
  return error instanceof RepositoryError ? error.kind : undefined
}

/** Written as tags of the form NAME=VALUE. */
type Tags = Readonly<Record<string, string | number | undefined>>

interface Snapshot {
  id: string
  time: string
  file: string
  tags: Partial<Record<string, string>>
}

type Produce = (write: WriteChunk, signal: AbortSignal) => Promise<void>

/** One restic repository, for the duration of one task. */
export class Repository implements LogRepository {
  readonly #clock: Clock
  readonly #place: string
  readonly #env: Readonly<Record<string, string>>
  readonly #signal: AbortSignal

  /** @param place names the repository in errors */
  constructor(clock: Clock, place: string, env: Readonly<Record<string, string>>, signal: AbortSignal) {
    this.#clock = clock
    this.#place = place
    this.#env = env
    this.#signal = signal
  }

  /** Lists the backups, newest first. */
  async list(ifMissing: 'fail' | 'create' | 'ignore' = 'fail'): Promise<ServiceBackup[]> {
    return backupsOf(await this.snapshots(ifMissing))
  }

  async snapshots(ifMissing: 'fail' | 'create' | 'ignore'): Promise<Snapshot[]> {
    if (ifMissing === 'fail') return this.#snapshots()
    const found = await this.snapshotsIfExists()
    if (!found && ifMissing === 'create') await this.#run(['init'])
    return found ?? []
  }

  /** @returns undefined if the repository is missing */
  snapshotsIfExists(): Promise<Snapshot[] | undefined> {
    return this.#snapshots().catch((error: unknown) => {
      if (error instanceof RepositoryError && error.kind === 'missing') return undefined
      throw error
    })
  }

  async #snapshots(): Promise<Snapshot[]> {
    return snapshotsOf(
      SNAPSHOTS.parse(JSON.parse(await this.#run(['snapshots', '--no-lock', '--json', TAG, INTERIM.tag]))),
    )
  }

  /**
   * Lists the backups, and those of them that a retention policy does not keep. Periods also keep everything from the last day, so that a
   * backup made before a risky change survives the next one.
   */
  async listExpired(
    keep: NonNullable<BackupSettings['keep']>,
  ): Promise<{ backups: ServiceBackup[]; expired: string[] }> {
    const periods = (text: string): string[] =>
      text.split(',').map((part) => `--keep-${KEEP_FLAGS[part.slice(-1)]}=${part.slice(0, -1)}`)
    const policy = typeof keep === 'number' ? [`--keep-last=${keep}`] : ['--keep-within=1d', ...periods(keep)]
    const args = ['forget', '--dry-run', '--no-lock', '--json', '--quiet', '--group-by=host', TAG, ...policy]
    const groups = POLICY_RESULT.parse(JSON.parse((await this.#run(args)).trim() || '[]')) ?? []
    const removed = snapshotsOf(groups.flatMap((group) => group.remove ?? []))
    return {
      backups: backupsOf([...snapshotsOf(groups.flatMap((group) => group.keep ?? [])), ...removed]),
      expired: backupsOf(removed).map(({ id }) => id),
    }
  }

  isDamage(error: unknown): boolean {
    return failureKindOf(error) === 'damaged'
  }

  /** Removes the locks of processes that are gone, which also proves that the repository can be opened. */
  async unlock(): Promise<void> {
    await this.#run(['unlock'])
  }

  /** Repeats work that a lock has refused, after removing the stale locks. restic never does that by itself. */
  unlocking<T>(work: () => Promise<T>): Promise<T> {
    return work().catch(async (error: unknown) => {
      if (!(error instanceof RepositoryError) || error.kind !== 'locked') throw error
      await this.unlock()
      return work()
    })
  }

  async store(
    backup: { name: string } & Pick<
      ServiceBackup,
      'time' | 'format' | 'restore_point' | 'node_id' | 'server' | 'tables' | 'is_interim' | 'parent' | 'has_times'
    >,
    produce: Produce,
  ): Promise<ServiceBackup> {
    const { name, format, restore_point: point, server, tables } = backup
    const time = isoTime(Date.parse(`${backup.time.slice(0, 19)}Z`))
    const { parent, has_times: hasTimes, node_id: nodeId } = backup
    const tags = { 'restore-point': point, node: nodeId, tables, ...server, parent, times: hasTimes && 1 }
    const file = fileOf(backup)
    // The retention policy applies to each host by itself.
    const host = nodeId === undefined ? name : `${name}@${nodeId}`
    const stored = await this.storeFile({ host, file, time, tags }, produce)
    const details = {
      ...(nodeId !== undefined && { node_id: nodeId }),
      ...(server && { server }),
      ...(tables !== undefined && { tables }),
    }
    return { ...stored, time, format, ...details, ...chainFields(file, parent, hasTimes === true) }
  }

  /** Stores a stream as a snapshot with one file. If `produce` fails, no snapshot is made. */
  async storeFile(
    { host, file, time, tags }: { host: string; file: string; time?: string; tags: Tags },
    produce: Produce,
  ): Promise<Pick<ServiceBackup, 'id' | 'size_bytes' | 'added_bytes'>> {
    const args = ['--stdin', '--stdin-filename', file, '--host', host]
    if (time !== undefined) args.push('--time', time.slice(0, 19).replace('T', ' '))
    // A comma would separate two tags.
    for (const [name, value] of Object.entries(tags))
      if (value !== undefined) args.push(`--tag=${name}=${escape(String(value)).replaceAll('%3A', ':')}`)
    const tag = file === INTERIM.file ? INTERIM.tag : TAG
    const restic = this.#start(['backup', '--json', '--quiet', tag, ...args], RETRIES_MAX.transfer)
    const output = textOf(restic)
    const gone = new AbortController()
    output.then(
      () => gone.abort(new Error('restic exited before the end of the data')),
      (error: unknown) => gone.abort(error),
    )
    const write: WriteChunk = async (chunk) => {
      gone.signal.throwIfAborted()
      // After an error, restic's exit gives the cause.
      const written = new Promise<void>((resolve) => restic.stdin.write(chunk, (error) => error ?? resolve()))
      await this.#unlessStalled(written, gone.signal)
    }
    try {
      await produce(write, gone.signal)
      restic.stdin.end()
      const last = (await this.#unlessStalled(output, this.#signal)).trim().split('\n').at(-1) ?? ''
      const summary = SUMMARY.parse(JSON.parse(last))
      const sizes = { size_bytes: summary.total_bytes_processed, added_bytes: summary.data_added }
      return { id: summary.snapshot_id.slice(0, 8), ...sizes }
    } finally {
      await restic.stop()
    }
  }

  read(backup: Pick<ServiceBackup, 'id' | 'format' | 'is_interim'>): AsyncGenerator<Uint8Array> {
    return this.readFile(backup.id, fileOf(backup))
  }

  /** restic authenticates every part. It takes no lock, so a full or read-only destination can be restored from. */
  async *readFile(id: string, file: string): AsyncGenerator<Uint8Array> {
    const restic = this.#start(['dump', '--no-lock', id, `/${file}`], RETRIES_MAX.transfer)
    const chunks = restic.stdout[Symbol.asyncIterator]()
    try {
      for (;;) {
        const next = await this.#unlessStalled(chunks.next(), this.#signal)
        if (next.done) break
        yield next.value
      }
      await restic.done
    } finally {
      await restic.stop()
    }
  }

  /** Checks that every part of every snapshot is in a file of the repository, without reading those files. */
  async checkStructure(): Promise<void> {
    await this.#run(['check', '--no-lock', '--quiet'], MAINTENANCE_MS_MAX)
  }

  async forget(id: string): Promise<void> {
    await this.unlocking(() => this.#run(['forget', id]))
  }

  /** Removes backups, and the data that only they need. */
  async prune(ids: readonly string[]): Promise<void> {
    await this.unlocking(() =>
      this.#run(['forget', '--quiet', '--prune', ...ids], MAINTENANCE_MS_MAX, RETRIES_MAX.transfer),
    )
  }

  #run(args: readonly string[], limitMs = OPEN_MS_MAX, retriesMax = RETRIES_MAX.opening): Promise<string> {
    const late = (): Error => new Error(`${this.#place} did not respond for ${limitMs / MINUTE_MS} minutes`)
    return abortAfter(this.#clock, limitMs, { signal: this.#signal, late }, (signal) =>
      textOf(this.#start(args, retriesMax, signal)),
    )
  }

  #unlessStalled<T>(step: Promise<T>, signal: AbortSignal): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const timer = this.#clock.after(STALL_MS_MAX, () =>
      reject(new Error(`${this.#place} transferred no data for ${STALL_MS_MAX / MINUTE_MS} minutes`)),
    )
    step.then(resolve, reject)
    return untilAborted(promise, signal).finally(() => timer.cancel())
  }

  #start(args: readonly string[], retriesMax: number, signal = this.#signal): ResticProcess {
    const restic = startRestic(this.#clock, args, { env: this.#env, retriesMax, signal })
    const done = restic.done.catch((error: unknown) => {
      throw error instanceof ResticError ? new RepositoryError(this.#place, error.message) : error
    })
    done.catch(() => {})
    return { ...restic, done }
  }
}

function fileOf({ format, is_interim: isInterim }: Pick<ServiceBackup, 'format' | 'is_interim'>): string {
  return isInterim ? INTERIM.file : FILE_NAMES[format]
}

function chainFields(file: string, parent: string | undefined, hasTimes: boolean): Partial<ServiceBackup> {
  return {
    ...(file === INTERIM.file && { is_interim: true }),
    ...(parent !== undefined && { parent }),
    ...(hasTimes && { has_times: true }),
  }
}

function snapshotsOf(listed: z.infer<typeof SNAPSHOTS>): Snapshot[] {
  return (listed ?? []).map(({ id, time, paths, tags }) => ({
    id: id.slice(0, 8),
    time: isoTime(Date.parse(time)),
    file: posix.basename((paths[0] ?? '').replaceAll('\\', '/')),
    tags: Object.fromEntries(
      (tags ?? []).map((tag) => tag.split('=')).map(([name = '', value = '']) => [name, unescape(value)]),
    ),
  }))
}

function backupsOf(snapshots: readonly Snapshot[]): ServiceBackup[] {
  const backups = snapshots.map(({ id, time, file, tags }): ServiceBackup => {
    // A snapshot with another name is listed too, because the retention policy counts it.
    const named = (Object.keys(FILE_NAMES) as BackupFormat[]).find((each) => FILE_NAMES[each] === file)
    const format = file === INTERIM.file ? 'objects' : (named ?? 'dump')
    const point = BACKUP_ID.safeParse(tags['restore-point']).data
    const nodeId = SERVICE_BACKUP.shape.node_id.safeParse(tags['node']).data
    const numbers = { major_version: Number(tags['major_version']), lsn: Number(tags['lsn']) }
    const server = COPIED_SERVER.safeParse({ ...tags, ...numbers }).data
    const tables = z.int().safeParse(Number(tags['tables'])).data
    return {
      id,
      time,
      format,
      ...(point && { restore_point: point }),
      ...(nodeId !== undefined && { node_id: nodeId }),
      ...(server && { server }),
      ...(tables !== undefined && { tables }),
      ...chainFields(file, BACKUP_ID.safeParse(tags['parent']).data, tags['times'] !== undefined),
    }
  })
  return backups.sort((a, b) => b.time.localeCompare(a.time)).slice(0, BACKUPS_MAX)
}

async function textOf({ stdout, done }: ResticProcess): Promise<string> {
  let text = ''
  // The fields that are parsed are ASCII, so a character that is split between chunks does no harm.
  for await (const chunk of stdout) if (text.length < OUTPUT_CHARACTERS_MAX) text += chunk.toString()
  await done
  return text
}
