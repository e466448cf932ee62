import type { SecretMask } from '../base/secrets/secret-mask.ts'
import type { FailureCause } from '../base/services/failure-cause.ts'
import type { Duplex, Readable, Writable } from 'node:stream'
import type { ServiceKind } from '../base/services/service-name.ts'
import type { RunningWork } from '../base/services/running-work.ts'
import type { SilenceReport } from '../base/services/silence.ts'
import type { UsedDatabases } from '../base/services/used-database.ts'
import type { Uses } from '../base/services/uses.ts'
import type { MethodCallers } from '../service/calls/dispatch/caller-tracker.ts'
import type { Permissions } from '../service/contract/permissions.ts'
import type { Volume } from '../service/contract/volume.ts'
import type { ContainerImage } from '../service/definition/container.ts'
import type { ServiceContract } from '../service/definition/descriptor.ts'
import type { Manifest } from '../service/definition/manifest.ts'
import type { CheckedPage, NodePageReport, VisitRequest } from '../base/services/pages.ts'
import type { ChildExit } from '../platform/os/index.ts'
import type { Script } from './contract/script.ts'

/** Everything needed to run a service on a node. */
export interface ServiceSpec {
  /** Name of the service. Only one version of a service runs at a time, except during an update. */
  name: string
  version: string
  /** Absolute path of the directory that holds the service's files. The node never writes to this directory. */
  folder: string
  /** Set if a node has built the program: `folder`, or the workspace that contains it, which the program can read too. */
  root?: string | undefined
  /** Set if `p2p dev` runs a deployed service in the user's own folder. `path` has the directories that come first in its PATH, and `siblings` the local packages of a Python service. */
  source?: { path: readonly string[]; siblings?: readonly string[] | undefined }
  /** Set if each run may write to `root`, through an overlay of its own. */
  isFolderWritable?: true
  kind: ServiceKind
  /** Set for kind `container`. */
  image?: ContainerImage
  /** Number of instances on this node. Each call goes to the instance with the fewest in-flight calls. */
  instances: number
  manifest: Manifest
  /** How messages name `limits.memoryMb`, if it does not come from the service's own files. */
  memoryLimitName?: string
  /** Permissions that the manifest requests and the deployment grants. */
  permissions: Permissions
  /** The paths that the deployment grants, which may be wider than those in `permissions`. Defaults to `permissions`. */
  granted?: Pick<Permissions, 'read' | 'write'>
  /** Returned by `service.config`. With `"reload": "signal"` in the manifest, changing `config` or `secrets` does not restart the service. */
  config: Readonly<Record<string, unknown>>
  /** The variables that it gets from its project, including secret ones. They have no placeholders. */
  projectEnv?: Readonly<Record<string, string>>
  /** Secret values by their names in the manifest, returned by `service.secrets`. Held only in memory. */
  secrets: Readonly<Record<string, string>>
  /** Environment variables of the deployment, which override those in the manifest. */
  env?: Readonly<Record<string, string>>
  /** The ports of other services that this service may reach. Defaults to those in the manifest. */
  uses?: Uses
  usedDatabases?: UsedDatabases
  /** The services that this service stops before, in addition to those in `uses`. Defaults to those in the manifest. */
  dependsOn?: readonly { service: string }[]
  /** Set for a service of a preview: the preview's services. */
  callsOnly?: readonly string[]
  /** The volumes of the service's project, by the names that the service uses. */
  volumes?: Readonly<Record<string, Volume>>
  /** Files that are in volumes, with links in their places. */
  keptFiles?: readonly { path: string; volume: string }[]
  /** The value of `NODE_ENV`, unless the service sets one. A local service folder gets `production` without it. */
  nodeEnv?: 'production' | 'development'
  /** Port on 127.0.0.1 where a debugger can attach to the process. */
  inspectPort?: number
  /** How long the deployment waits for an instance to become healthy. */
  deadlineMs?: number
  /** Generation of the deployment; undefined for a local service folder. */
  generation?: number
  /**
   * Directory of the previous version. Pages that are already open in a browser may still request its scripts and styles. Set only for
   * services with static files.
   */
  earlierFolder?: string | undefined
  /** Command prefix that puts an `exec` program and its commands into a network namespace. Requires `permissions.net`. */
  networkEntry?: readonly string[]
  /** Set for a temporary server. Its uses lead nowhere, and it cannot write to the folder that it shares with the original. */
  isIsolated?: true
  /** Set for a deployed singleton, whose processes run only under this lease. */
  lease?: RunLease
}

/** The right to run a singleton's processes on this node. */
export interface RunLease {
  /** Whether a process may start now. */
  isHeld(): boolean
  /** Returns the machine's uptime, in milliseconds, at which any process that is still running must be killed. May be infinite. */
  killAtMs(): number
  /** Calls the listener when {@link killAtMs} may have changed. @returns a function that unsubscribes */
  onChange(listener: () => void): () => void
}

/**
 * `starting`: the process is launching or `initialize` is running. `stopping`: in-flight calls are draining. `backoff`: it exited and is
 * waiting to be restarted. `failed`: it crashed too often or cannot be loaded. `stopped`: a user or the deployment stopped it.
 */
export type InstanceState = 'starting' | 'running' | 'stopping' | 'backoff' | 'failed' | 'stopped'

export interface InstanceFacts {
  /** `<service>#<number>`, unique on the node until the node restarts. */
  id: string
  state: InstanceState
  version: string
  generation: number | undefined
  kind: ServiceKind
  /** Process ID; undefined for `inline` and `thread` services and for instances that are not running. */
  pid: number | undefined
  /** Number of automatic restarts. */
  restarts: number
  health: 'healthy' | 'failing'
  /** Why the instance is failing, in backoff or failed, with file and line if known. */
  reason: string | undefined
  /** The code for `reason`. */
  cause?: FailureCause
  /** Last exit code of a program that is not running. */
  exitCode?: number
  /** Set for a set-up container that has done its work. It counts as healthy. */
  isComplete?: true
  /** Set while the instance has not crashed more often than `container.startRetries` allows. */
  mayRetry?: true
  /** Set while the instance waits only for the check of its pages. */
  isBeingChecked?: true
  /** Set while the instance responds to no request, so that others are preferred. It may only be busy. */
  isSilent?: true
  startedAtMs: number | undefined
  /** Resident memory. Both this field and `cpuPercent` (a percentage of one core) are undefined if the instance has no process of its own. */
  memoryBytes: number | undefined
  cpuPercent: number | undefined
  /** The number of cores that the running instance may use, if that is limited. */
  cpusMax?: number
  /** Time until the restart; present only in backoff. */
  startsInMs?: number
  /** Ports of an `exec` program, by their names in the manifest. */
  ports?: Readonly<Record<string, number>>
  /** Set if the instance handles HTTP requests; see {@link ServiceHost.openWeb}. */
  isWeb?: true
}

/** An instance that has been replaced. It takes nothing new, and exits when its work has finished. */
export type FinishingInstance = Pick<InstanceFacts, 'id' | 'generation'> & RunningWork

export interface HostDeployOptions {
  signal?: AbortSignal | undefined
  readyTimeoutMs?: number | undefined
  /** Set if the running version is being taken back. If it has to stop first, its work gets only a few seconds. */
  isRollback?: boolean | undefined
  /** Called when the node begins and stops installing the service's packages, which is not part of its start. */
  onInstalling?: ((isInstalling: boolean) => void) | undefined
}

/** One service as this node runs it. */
export interface ServiceState {
  name: string
  version: string
  generation: number | undefined
  kind: ServiceKind
  origin: 'builtin' | 'folder' | 'deployed'
  /** Path of the local service folder; undefined for a deployed service. */
  folder?: string
  /** Whether a user stopped the service. It stays stopped when the node restarts. */
  isStopped: boolean
  wanted: number
  /** Set if the data directory contains files that must not be lost. */
  hasData?: true
  /** An entry of the program's home that holds more than caches. */
  homeEntry?: string
  /** Set if the instances continue while the node process restarts. */
  isKept?: true
  /** Describes each use whose target is currently unreachable. */
  unreachableUses?: string[]
  pages?: NodePageReport
  instances: InstanceFacts[]
  finishing?: FinishingInstance[]
  /** Set while an update waits for the work of instances that have to stop first. */
  awaitedWork?: RunningWork & { limitMs: number }
}

/** A command that a user runs in a service's environment. */
export interface HostCommand {
  command: string
  args: readonly string[]
  /** Environment variables in addition to the service's. */
  env?: Readonly<Record<string, string>>
  /** Whether this is a release command, whose output is also written to the service's log. */
  isRelease?: boolean
  /** Runs in place of `command`, with `args` as its arguments. */
  script?: Script | undefined
  /** Set by a caller that masks the output itself. It learns the secrets that only this node knows. */
  mask?: SecretMask
  /**
   * Set if `command` is a wrapper that creates a terminal on the node. A container engine provides the terminal itself, and runs
   * `terminal.command` instead.
   */
  terminal?: { command: readonly string[]; columns: number; rows: number; type: string } | undefined
  /** Kills the command and all its descendants when aborted. */
  signal: AbortSignal
  takeOutput: (stdout: Readable, stderr: Readable) => void
  /** Receives the command's standard input. If absent, the command has no input. */
  takeInput?: ((stdin: Writable) => void) | undefined
  /** Called once the command is running, with a function that signals the command and all its descendants. */
  takeSignals?: (send: (signal: NodeJS.Signals) => void) => void
}

/** One process of a build. */
export interface BuildProcess extends Pick<HostCommand, 'signal' | 'takeOutput' | 'takeInput'> {
  command: readonly string[]
  cwd: string
  env: Readonly<Record<string, string>>
  /** Directories that precede those of the node's PATH. */
  path: readonly string[]
  /** Real paths, which are all that it sees of the node's own files. */
  writable: readonly [string, ...string[]]
  readable: readonly string[]
  memoryMb: number
  /** Runs it at normal priority. At the lowest, a second's work takes minutes on a busy node. */
  isUrgent?: boolean
}

/** Runs services on this node. Every operation is idempotent, and operations on the same service are serialised. */
export interface ServiceHost {
  states(): ServiceState[]
  /** Unlike a search of `states`, this does not get slower with every service on the node. */
  stateOf(name: string): ServiceState | undefined
  /** Runs a process in the sandbox, by default at the lowest priority. @throws the abort reason */
  runBuildProcess(
    process: BuildProcess,
  ): Promise<{ code: number | null; signal: string | null; ranOutOfMemory?: boolean; isMemoryShortage?: true }>
  /**
   * Returns the callers recorded since this function was last called, by service and method. Each caller is a service name or `person:<name>`.
   * At most 32 callers are recorded per method.
   */
  takeCallers(): ReadonlyMap<string, MethodCallers>
  /**
   * Lists a service's methods and validates its configuration. The code is loaded in a separate process without permissions, and is not
   * initialised.
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED or P2P_SERVICE_START_FAILED if the code cannot be loaded this way
   */
  describe(spec: ServiceSpec): Promise<ServiceContract>
  /**
   * Opens an HTTP connection to an instance with `isWeb`.
   * @param output receives the instance's data and end-of-stream; if omitted, read from the connection
   * @param portName one of the instance's `ports` to use instead of its web port
   * @throws {RpcError} P2P_RPC_NO_INSTANCE if the instance does not exist or does not accept connections
   */
  openWeb(instance: string, output?: Writable, portName?: string): Promise<Duplex>
  /** Returns the port on loopback to which {@link openWeb} would connect. An SDK service or a static site has none. */
  webPortOf(instance: string, portName?: string): number | undefined
  /** Examines an instance that a gateway does not hear from, and restarts it if it is hung. Resolves when `isSilent` is up to date. */
  reportSilence(instance: string, report: SilenceReport, portName?: string): Promise<void>
  /** Returns the URL paths that the node serves from an instance's volumes. Each ends in a slash. */
  servedPathsOf(instance: string): readonly string[]
  /** Like {@link openWeb}, but for requests below {@link servedPathsOf}. */
  openFiles(instance: string, output?: Writable): Promise<Duplex>
  /** Measures a service's starting and running instances now. The values are undefined where that is not possible. */
  measure(name: string): Promise<Pick<InstanceFacts, 'id' | 'memoryBytes' | 'cpuPercent'>[]>
  /** Terminates an instance, if it still runs, as if it had exceeded its own memory limit. Its restart policy then applies. */
  reclaimMemory(instance: string, reason: string): void
  /** Returns the maximum time that any local service may take to stop, including draining and `cleanup`. */
  stopMsMax(): number
  /**
   * Calls `listener` when `states` changes. Changes in memory and CPU usage are ignored.
   * @returns a function that unsubscribes
   */
  onChange(listener: () => void): () => void
  /**
   * Runs `spec`, replacing any instances with the same name. The manifest's `update.order` decides whether the new instances start before or
   * after the old ones drain and exit. An old instance may still be `finishing` afterwards. Also applies changes to only `instances`, `config` or `secrets`.
   * @throws {RpcError} P2P_SERVICE_START_FAILED if the new instances do not become ready, in which case the old ones keep running;
   * P2P_SERVICE_LOAD_FAILED; P2P_SERVICE_PERMISSION_DENIED
   */
  deploy(spec: ServiceSpec, options?: HostDeployOptions): Promise<void>
  /**
   * Announces that a service is about to start on this node. Calls to the service then wait, for a limited time, instead of failing.
   * @returns a function to call once the service has started or failed
   */
  expect(name: string, limitMs?: number): () => void
  /**
   * Announces that a service is stopping for a while. HTTP requests for it and for its clients then wait longer, as do `uses` connections.
   * @param cause during an `update`, they wait until the pause ends, because the service's own deadlines limit that
   * @returns a function that ends the pause
   */
  pause(name: string, cause?: 'update'): () => void
  /** Resolves when the requests that were in flight at the start of a pause have had time to finish. */
  drained(name: string): Promise<void>
  /** Leaves a service out of the node's gossip record, because its instance serves nobody, as with a database's standby. */
  setHidden(name: string, isHidden: boolean): void
  /** Sets the port on loopback that stands in for a bucket's S3 port in {@link openWeb}. Without one, no client can connect. See ADR 93. */
  setRelay(name: string, port: number | undefined): void
  /** Checks and measures a service less often, while the caller sees that it responds and that nothing changes in it. */
  setIdle(name: string, isIdle: boolean): void
  /** Call this when the sites in the node's plan may have changed. */
  sitesChanged(): void
  /** Visits pages of a running service. The results do not become part of its state. */
  visitPages(request: VisitRequest, signal: AbortSignal): Promise<CheckedPage[]>
  /** Checks a service's own pages again. @returns the `rechecks` of the states that follow */
  recheckPages(name: string): number
  /** Whether HTTP requests for the service must wait, because a service that it needs is paused. */
  isBlocked(name: string): boolean
  /** Stops and removes a deployed service. If this node has a local service folder with the same name, the service in that folder runs again. */
  remove(name: string): Promise<void>
  /**
   * Lets the instances of a service that is leaving this node finish their work, if they have any. Call it again when they have changed.
   * @returns false once the service can be removed without interrupting anything
   */
  retire(name: string): Promise<boolean>
  /** @throws {RpcError} P2P_SERVICE_NOT_FOUND */
  stop(name: string): Promise<void>
  /** @throws {RpcError} P2P_SERVICE_NOT_FOUND, P2P_SERVICE_START_FAILED */
  start(name: string): Promise<void>
  /**
   * Runs a command with a service's directory, settings, secrets and permissions, even if the service is not running.
   * @param spec overrides the spec that the host has under that name, if any
   * @returns the exit code, or the signal that killed the command
   * @throws {RpcError} P2P_SERVICE_NOT_FOUND; P2P_SERVICE_START_FAILED if the program does not exist; the abort reason
   */
  runCommand(name: string, command: HostCommand, spec?: ServiceSpec): Promise<ChildExit>
  /**
   * Stops the service's instances, runs `work`, and starts them again even if `work` fails. Deployments, starts and commands wait meanwhile.
   * Nothing is stored, so the service also runs again if the node restarts.
   * @param undo reverts `work` if a service that was running before fails to start afterwards
   * @returns why the service did not start again; undefined if it did, or if it is not meant to run
   * @throws the error of `work`; {RpcError} P2P_SERVICE_START_FAILED after `undo`
   */
  whileStopped(name: string, work: () => Promise<void>, undo?: () => Promise<void>): Promise<string | undefined>
  /**
   * Replaces the instances one at a time, in the same order as {@link deploy}.
   * @throws the same errors as `start`
   */
  restart(name: string): Promise<void>
}
