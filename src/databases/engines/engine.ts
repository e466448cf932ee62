import type { DatabaseForm, DatabaseKind } from '../../base/services/databases.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import type { ImageProgram, Manifest } from '../../service/index.ts'
import type { LogDamage, TaskOf, TaskResult } from '../../backups/contract/backup-task.ts'
import type { ScriptFacts, ScriptRunner } from './service-script.ts'
import type { TemporaryServer } from './temporary-server.ts'
import type { BackupFormat, CopiedServer, Database } from '../../backups/contract/service-backups.ts'
import type { ActivityParts, DatabaseActivity, EndTarget } from '../contract/activity.ts'
import type { DumpFile } from './dump-file.ts'
import type { DatabaseSession } from './session.ts'
import type { ServerReplication } from './replication.ts'
import type { DatabaseWrites } from '../contract/writes.ts'

/** Everything that differs between families of databases. Other code asks whether an engine has a part, never for its name. See ADR 51. */
export interface DatabaseEngine {
  /** Also names the format of its dumps in backups. */
  name: Database
  signs: Signs
  dumps: Dumps
  /** The servers that the key `database` can name. */
  servers: readonly ManagedServer[]
  physical?: PhysicalBackups
  log?: WriteAheadLog
  upgrade?: MajorUpgrade
  activity?: ServerActivity
}

/** A service's manifest and image, as a bundle's facts and a service's spec both have them. */
export interface PackedService {
  manifest: Manifest
  image?: { program?: ImageProgram | undefined } | undefined
}

/** How to recognise a server that runs without the key `database`, and to find its files. */
interface Signs {
  /** Matches the last part of an image's name. */
  image: RegExp
  command: RegExp
  /** Matches a variable that the official image sets, and that images built from it inherit. */
  variable: RegExp
  /** A program with a start script is this server if the variable points into its data directory. */
  programVariable?: string
  /** Where the server keeps its data by default, and the variable that changes that. */
  dataPath: string
  dataVariable?: string
  /** Where the official image keeps its files. */
  paths: RegExp
}

/** Backups of a whole server. A load runs in a temporary server, and must not use a socket outside that server's data directory. */
interface Dumps {
  title: string
  /** A script that fails if the dump could not sign in. It prints NAME=VALUE lines, with `tables` for each database that has any. */
  facts: string
  dump: string
  load(run: ScriptRunner, source: Pick<RecoveryInput, 'read' | 'isOtherService' | 'signal'>): Promise<void>
  /** A script that fails if the account or the database that the service's variables name for its clients cannot be used. */
  login?: string
  /** Set if `load` replaces the files that the server has created, so the server must stop first. */
  loadsOffline?: true
  /** Set if `load` cannot remove what an image's init scripts create. */
  keepsSeeds?: true
  /** What the dump lacks, apart from other files. */
  omits?: string
  /** Absent if the data has no accounts. */
  accounts?: {
    /** Matches the variables that name them. */
    variables: RegExp
    /** What another service does not get from the backup. */
    keptByOthers: string
    /** The accounts that keep their current password when a service gets its own backup. */
    current: string
  }
}

export interface RecoveryInput {
  task: Pick<TaskOf<'stage'>, 'directory' | 'id' | 'format' | 'load' | 'server' | 'tables' | 'replay'>
  isOtherService: boolean
  read(): AsyncIterable<Uint8Array>
  /** Returns the segments to replay, as a tar archive, and when to stop. Returns undefined if the backup is all that is needed. */
  openLog(): Promise<{ segments: AsyncIterable<Uint8Array>; target: string } | undefined>
  signal: AbortSignal
}

export interface PhysicalBackups {
  format: BackupFormat
  title: string
  /** A script that prints the backup. */
  copy: string
  /** Describes the server for a backup that begins now. */
  describe(run: ScriptRunner, facts: ScriptFacts, signal: AbortSignal): Promise<CopiedServer>
  /** Unpacks a backup, lets the server recover, and leaves it running. @param isApart whether it has a network of its own */
  recover(copy: TemporaryServer, source: RecoveryInput, isApart: boolean): Promise<void>
}

/** Stores the pieces of a log, as snapshots with one file each. */
export interface LogRepository {
  /** @returns undefined if the repository is missing */
  snapshotsIfExists(): Promise<{ id: string; tags: Partial<Record<string, string>> }[] | undefined>
  storeFile(
    file: { host: string; file: string; tags: Readonly<Record<string, string | number | undefined>> },
    produce: (write: WriteChunk, signal: AbortSignal) => Promise<void>,
  ): Promise<unknown>
  readFile(id: string, file: string): AsyncIterable<Uint8Array>
  /** Whether an error of `readFile` means that the stored data is damaged. */
  isDamage(error: unknown): boolean
  prune(ids: readonly string[]): Promise<void>
  unlock(): Promise<void>
  unlocking<T>(work: () => Promise<T>): Promise<T>
}

export interface LogWork {
  run: ScriptRunner
  repository: LogRepository
  signal: AbortSignal
  onProgress: () => void
}

export interface WriteAheadLog {
  /** Makes sure that the server keeps its log from now on. */
  begin(
    run: ScriptRunner,
    log: NonNullable<TaskOf<'backup'>['log']>,
    signal: AbortSignal,
  ): Promise<{ chain: string; hasSetLimit: boolean }>
  /** Stores a piece, unless nothing has been committed since the last one, or the server's history is not that of the chain. */
  store(work: LogWork, task: TaskOf<'store_log'>): Promise<TaskResult>
  scan(repository: LogRepository, keep: TaskOf<'scan_log'>['keep']): Promise<TaskResult>
  /** @throws if the log does not reach from the backup to the task's time */
  open(
    repository: LogRepository,
    task: RecoveryInput['task'],
    onDamage: (damage: LogDamage) => void,
  ): ReturnType<RecoveryInput['openLog']>
  end(run: ScriptRunner, resetsLimit: boolean, signal: AbortSignal): Promise<void>
}

/** For servers that cannot read the data of another major version, so that it has to be dumped and loaded. */
export interface MajorUpgrade {
  title: string
  majorOf(service: PackedService): number | undefined
  /** A script that prints a line with the number of rows for each table. */
  countRows: string
  /** @param tools for a container: runs scripts in the new image, beside the old server. @returns warnings */
  dump(
    old: ScriptRunner,
    next: { spec: ServiceSpec; tools?: ScriptRunner | undefined },
    to: { output: WriteChunk; signal: AbortSignal },
  ): Promise<string[]>
  /** Checks the version of the server that has loaded the dump, and prepares it for use. */
  finish(run: ScriptRunner, next: ServiceSpec, signal: AbortSignal): Promise<void>
}

/** Passes statements to a database's client. @returns what it prints */
export type StatementRunner = (statements: string) => Promise<string>

export interface ActivityRequest extends ActivityParts {
  /** The services whose names a session may show. */
  clients: readonly string[]
  isManaged: boolean
  /** From the earlier reading with which the recent costs begin. */
  counters?: string | undefined
}

/** Reads a server's own statistics. */
export interface ServerActivity {
  /** Scripts that run their input as the admin: after the library, and in a server without the key `database`. */
  client: { managed: string; recognised: string }
  read(
    run: StatementRunner,
    request: ActivityRequest,
  ): Promise<{ activity: DatabaseActivity; counters: string | undefined }>
  readWrites(run: StatementRunner): Promise<DatabaseWrites>
  /** @returns false if the session had already ended */
  endSession(run: StatementRunner, id: string, target?: EndTarget): Promise<boolean>
}

export type SettingValue = string | number | boolean

/** How a service with the key `database` runs. */
export interface ManagedServer {
  kind: DatabaseKind
  holds: 'tables' | 'keys'
  /** The official image, the version that a new project gets, and the variable in which an image states its version. */
  image: { name: string; usualVersion: string; versionVariable?: string }
  /** The server's program, and where the version is in the output of `--version`. `versions` holds a VERSION/bin for each one outside PATH. */
  program: { command: string; version: RegExp; versions?: string }
  /** How many numbers of a version decide the format of the data, and whether a newer server converts that for good. */
  format: { numbers: 1 | 2; isConvertedInPlace?: true; sharedWith?: DatabaseKind }
  url: { scheme: string; port: number; portName: string }
  /** The usual database within the server, and that of existing data. Without `variables`, which choose another, URLs name none. */
  database: { usual: string; adopted?: string; variables: readonly string[] }
  /** The variables of the official image that name the password of existing data. The first one that is set counts. */
  passwordVariables: readonly string[]
  /** Set if apps always sign in under this name. The data then has no accounts. */
  fixedUser?: string
  /** Whether one login can have two passwords during a rotation. */
  hasTwoPasswords(version: string): boolean
  /** Gives the apps' login what belongs to the other login. */
  claimObjects?(session: DatabaseSession): Promise<void>
  stopSignal: 'SIGINT' | 'SIGTERM'
  /** Settings that the service needs to keep. */
  reserved: RegExp
  /** Returns the variables that tell the image and the backups how to sign in. */
  variables(form: DatabaseForm, name: string): Record<string, string>
  /** @param memoryMb 0 if the service reserves none */
  defaults(memoryMb: number, chosen: Readonly<Record<string, SettingValue>>): Record<string, SettingValue>
  arguments(name: string, value: SettingValue): string[]
  /** Set if the image's entry point starts the server with the arguments. Otherwise the library's `start` does. */
  usesEntryPoint?: true
  /** Set if the library's `start` adds settings, and its `set_defaults` changes those of a running server. */
  hasLibraryDefaults?: true
  /** Set if the library has `processes`, `cancel_process ID` and `end_process ID`, with which a release command is watched. */
  listsProcesses?: true
  container?(memoryMb: number): NonNullable<Manifest['container']>
  /** Enabled if an image of the user's choice has them. */
  extensions?: readonly string[]
  /** The shell functions that library.ts lists. */
  library: string
  /**
   * Set if indexes depend on how the machine's libraries sort text. The script follows the library, and defines two functions for `as_admin`.
   * `collations` prints `stale=JSON` for each changed collation, and `unchecked=HEX` for each database that failed. `reindex` repairs them.
   */
  collations?: string
  /** Absent if a dump is the server's own data file, which an import restores like a backup. */
  staging?: Staging
  /** Absent if it cannot have copies. */
  replication?: ServerReplication
  /** Says what to do about an error of an import. */
  importAdvice(error: string, service: string): string | undefined
}

/** Imports a dump through a second database in the running server. */
export interface Staging {
  /** Loads the dump with an account that reaches nothing else. @returns the number of tables and views */
  load(session: DatabaseSession, dump: DumpFile): Promise<number>
  /**
   * Replaces the live database, and keeps that as `previous` unless it is empty by then.
   * @returns how to delete `previous`, if it exists
   * @throws {UnknownOutcome} unless the live database is known to be unchanged
   */
  promote(session: DatabaseSession, previous: string, say: (line: string) => void): Promise<string | undefined>
  /** Removes whatever this or an earlier import has left. */
  discard(session: DatabaseSession): Promise<void>
}
