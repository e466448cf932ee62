import { runsProgram } from '../../base/services/service-name.ts'
import type { NetworkPlace } from '../containers/engine-networks.ts'
import type { ServiceSpec } from '../service-spec.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import type { ShimClient } from './shim-client.ts'
import type { ShimRun } from './shim-run.ts'

/** What the next node process needs to adopt a service's run. Later releases read it, and earlier ones after a rollback, so only add to it. */
export interface RunRecord {
  kind: 'service'
  instance: string
  slot: number
  spec: ServiceSpec
  /** Every secret that the run has received, for masking its output. */
  secrets: readonly string[]
  startedAtMs: number
  ports: Readonly<Record<string, number>>
  /** Set once the run has been ready. */
  wasReady?: true
  /** Set once the node has begun to stop the run. The next node finishes that. */
  isStopping?: true
  /** The paused services that the run's requests are waiting for. */
  awaited?: readonly string[]
  /** Set once the run has exited. */
  exit?: RunExit
  /** Set once a node has logged the exit. */
  isReported?: true
  /** The directory of `exec.files` or `container.files`. */
  files?: string | undefined
  program?: { isWrapped: boolean; controlGroup: string | undefined }
  container?: ContainerRecord
  /** The commands that run in the container, by their paths in the engine's API. */
  commands?: readonly string[]
}

export interface ContainerRecord {
  name: string
  /** The container whose network it shares. */
  owner: string | undefined
  networks: NetworkPlace[]
  volumes: string[]
  /** Where the listeners of `uses` are bound, and where the container reaches them. */
  usesAt: { host: string; gateway: string | undefined } | undefined
}

export type KeptRun = ShimRun<RunRecord>

/**
 * Whether a service's runs continue without the node process. A TypeScript service is reachable only through its node, a local service folder
 * is read again at each start, and only a node can renew a singleton's lease.
 */
export function outlivesNode({ kind, generation, lease, isIsolated, networkEntry }: ServiceSpec): boolean {
  return runsProgram(kind) && generation !== undefined && !lease && !isIsolated && !networkEntry
}

/** Returns the runs of services that earlier node processes have left, oldest first. */
export function survivorsOf(shim: Pick<ShimClient, 'survivors'> | undefined): KeptRun[] {
  return (shim?.survivors ?? []).filter((run): run is KeptRun => (run.record as RunRecord).kind === 'service')
}

/** Returns the directories of secret files that the survivors use. */
export function filesOf(survivors: readonly KeptRun[]): string[] {
  return survivors.flatMap(({ record }) => record.files ?? [])
}
