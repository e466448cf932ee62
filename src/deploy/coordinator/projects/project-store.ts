import { type ControlStore, jsonValue, parseJsonValue } from '../../../base/control-store.ts'
import type { NodeId } from '../../../base/identity.ts'
import type { ArtifactDigest } from '../../../bundles/contract/artifact.ts'
import type { DeployRequest } from '../../contract/deployment.ts'
import type { HostRoute, ProjectDeploy, ProjectStatus, ServiceDefinitions } from '../../contract/project.ts'

const PREFIX = 'deploy/project/'

/** The change of one service in a project's deploy. */
export interface Step extends Omit<ProjectDeploy['steps'][number], 'rollout'> {
  /** Services of this deploy that it depends on. */
  after: readonly string[]
  /** Those of `after` that only have to be healthy, because they are watched no longer than this one. The others must succeed first. */
  watchedWith?: readonly string[]
  /** Services that are being pruned and must stop first, because they hold one of this service's volumes or ports. */
  replaces: readonly string[]
  /** The nodes that will probably run it. Set if it waits for other steps and has a new bundle. */
  prefetchOn?: readonly NodeId[]
  /** Dropped once the step has started. */
  request?: DeployRequest | undefined
}

export interface StoredDeploy extends Omit<ProjectDeploy, 'steps'> {
  steps: readonly Step[]
  /** The number of recoveries when it began. */
  recovery: number
  /** What is left to do when every step has succeeded. */
  last: { routes: readonly HostRoute[]; removedHosts: readonly string[]; pruned: readonly string[] }
}

/** A project's record. Its current services are the deployments that name it. The record outlives a removal, as the volumes do. */
export interface ProjectRecord extends Pick<ProjectStatus, 'name' | 'hosts' | 'file' | 'source'> {
  /** Every service that it has had. They may have left data on nodes. */
  knownServices: readonly string[]
  /** The secrets that its deploys have stored. */
  secrets: readonly string[]
  definitions?: ServiceDefinitions
  deploy?: StoredDeploy | undefined
}

/** The records of all projects, held in the control store and in memory. */
export class ProjectStore {
  readonly #store: ControlStore
  readonly #records = new Map<string, ProjectRecord>()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    for (const { value } of await this.#store.range(PREFIX)) {
      const record = parseJsonValue(value) as ProjectRecord
      this.#records.set(record.name, record)
    }
  }

  all(): ProjectRecord[] {
    return [...this.#records.values()]
  }

  /** Returns an empty record for a new project. */
  get(name: string): ProjectRecord {
    return this.#records.get(name) ?? { name, hosts: [], knownServices: [], secrets: [] }
  }

  /** Returns the bundles of the steps that have yet to start. */
  waitingBundles(): ArtifactDigest[] {
    return this.#currentSteps().flatMap(({ request }) => request?.artifact ?? [])
  }

  /** Returns the bundles that each node should fetch while their steps wait. */
  upcomingBundles(): Map<NodeId, ArtifactDigest[]> {
    const bundles = new Map<NodeId, ArtifactDigest[]>()
    for (const { request, prefetchOn = [] } of this.#currentSteps()) {
      if (request?.artifact === undefined) continue
      for (const nodeId of prefetchOn) bundles.set(nodeId, [...(bundles.get(nodeId) ?? []), request.artifact])
    }
    return bundles
  }

  #currentSteps(): Step[] {
    return this.all().flatMap(({ deploy }) => (deploy?.state === 'running' ? deploy.steps : []))
  }

  async save(record: ProjectRecord): Promise<void> {
    await this.#store.transact({ operations: [{ type: 'put', key: PREFIX + record.name, value: jsonValue(record) }] })
    this.#records.set(record.name, record)
  }
}
