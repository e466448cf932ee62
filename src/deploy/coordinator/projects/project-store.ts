import { type ControlStore, jsonValue, type StoreWrite, parseJsonValue } from '../../../base/store/control-store.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { HostRoute, RoutedHost } from '../../contract/host-steps.ts'
import type { StoredVariable } from '../../contract/project-variables.ts'
import type {
  ProjectDeploy,
  ProjectRequest,
  ProjectStatus,
  RevisionKind,
  RevisionStatus,
  ServiceDefinitions,
} from '../../contract/project.ts'
import type { Build, RevisionBuild } from '../../../builds/contract/build.ts'
import type { StoredAccess, StoredEventMethods, StoredScope, StoredTaskPlaces } from '../scopes/stored-scope.ts'
import { ReleaseCommandLog } from '../release-command-log.ts'
import type { SiteFailure, TrialFailure } from '../../contract/trial.ts'
import type { StoredAnswers } from '../../../builds/contract/probe.ts'
import type { ChangeEffect } from '../../contract/undo-verdict.ts'
import { Records } from '../records.ts'

const PROJECTS = 'deploy/project/'
const REVISIONS = 'deploy/revision/'
/** Maximum number of revisions in the history of one project, apart from the newest successful ones. */
const REVISIONS_MAX = 20
/** A series of failed deploys must not push out the revision that runs, nor the one before it. */
const SUCCESSFUL_MIN = 2

/** A project's last deploy. */
export interface StoredDeploy extends Omit<ProjectDeploy, 'steps' | 'pruned'> {
  steps: readonly Omit<ProjectDeploy['steps'][number], 'rollout'>[]
  last: { pruned: readonly string[] }
}

/** A project's record. Its current services are the deployments that name it. The record outlives a removal, as the volumes do. */
export interface ProjectRecord extends Pick<ProjectStatus, 'name' | 'hosts' | 'file' | 'source'> {
  /** Every service that it has had. They may have left data on nodes. */
  knownServices: readonly string[]
  /** The secrets that its deploys have stored. */
  secrets: readonly string[]
  /** The hosts that its deploys have removed, newest first. */
  removedHosts?: readonly RoutedHost[]
  /** The hosts whose sticky sessions its deploys turned on, and may therefore turn off. */
  stickyHosts?: readonly string[]
  /** The same for the hosts that strip their prefix. */
  strippingHosts?: readonly string[]
  definitions?: ServiceDefinitions
  /** The services whose file declines backups. A Compose file has no definitions that could say so. */
  withoutBackups?: readonly string[]
  variables?: readonly StoredVariable[]
  /** The variables that its previews share. */
  previewVariables?: readonly StoredVariable[]
  /** The secrets of removed variables, with their versions then. They stay stored for an undo, but no push gets them. */
  removedSecrets?: Readonly<Record<string, number>>
  scope?: StoredScope
  access?: StoredAccess
  taskPlaces?: StoredTaskPlaces
  /** By service. */
  eventMethods?: Readonly<Record<string, StoredEventMethods>>
  deploy?: StoredDeploy | undefined
}

export interface StoredBuild extends RevisionBuild {
  /** Identifies everything that went into it. */
  key: string
  /** For building it again with other variables. Absent if unknown. */
  settings?: Build
  source: string
  artifact?: string | undefined
  /** Identifies what its commands have read, without the settings with which the output is packed. */
  inputs?: string | undefined
  /** Builds with the same value share their caches on a node. */
  cache?: string | undefined
  /** What the app has said about its settings. */
  probed?: StoredAnswers
  /** The variables that it got, but that its key leaves out. Only builds from 3.13 to 3.20 have this. */
  unread?: Readonly<Record<string, string>> | undefined
  /** Set if its source has the rest of the repository. */
  outer?: {
    /** Identifies the source without those files. */
    ownId: string
    /** The first source with the same inputs. */
    origin: string
    /** The hashes of the parts that it has used. Set once it has succeeded. */
    used?: Readonly<Record<string, string>> | undefined
  }
}

/** What a change has replaced, so that it can be undone. */
export interface ReplacedValues {
  /** The revision that ran. */
  revision?: number | undefined
  /** The variables that it changed, by name. Null stands for one that it added. */
  variables?: Readonly<Record<string, StoredVariable | null>>
  secretVersions?: Readonly<Record<string, number>>
  /** Set if it changed only this service. */
  deployment?: Deployment | undefined
}

/** One change of a project, with the whole project as its file specified it then. */
export interface Revision extends Omit<RevisionStatus, 'services' | 'isRunning' | 'undoRelease' | 'builtServices'> {
  kind: RevisionKind
  trialFailure?: TrialFailure
  siteFailure?: SiteFailure | undefined
  /** As planned, and once it has ended, those that it has had. Absent if unknown. */
  effects?: readonly ChangeEffect[] | undefined
  builds?: readonly StoredBuild[]
  /** Absent if unknown. */
  replaced?: ReplacedValues
  /** Set for a change of variables or secrets: all the variables afterwards, and the versions of the secrets that it has stored. */
  variables?: { stored: readonly StoredVariable[]; secretVersions: Readonly<Record<string, number>> }
  /** Includes the services in `unlisted`. */
  deployments: readonly Deployment[]
  /** Just before its first release command began. */
  releasedAtMs?: number
  /** Services that the file no longer listed, and that stayed or were about to be pruned. */
  unlisted: readonly string[]
  /** See `findEmptyStarts`. */
  replacedData?: readonly string[]
  hosts: readonly HostRoute[]
  /** The secrets whose values the request contained, each with its new version if that value was new. */
  secrets: Readonly<Record<string, number | null>>
  definitions: ServiceDefinitions
  rehearsed?: ProjectRequest['rehearsed']
}

/** The records and revisions of all projects, held in the control store and in memory. */
export class ProjectStore {
  readonly releaseCommandLog: ReleaseCommandLog
  readonly #store: ControlStore
  readonly #records: Records<ProjectRecord>
  readonly #revisions = new Map<string, readonly Revision[]>()
  readonly #changes = new SerialQueue()

  constructor(store: ControlStore) {
    this.#store = store
    this.#records = new Records(store, PROJECTS)
    this.releaseCommandLog = new ReleaseCommandLog(store)
  }

  async load(): Promise<void> {
    await this.releaseCommandLog.load()
    await this.#records.load()
    for (const { key, value } of await this.#store.range(REVISIONS)) {
      const name = key.slice(REVISIONS.length, key.lastIndexOf('/'))
      this.#revisions.set(name, [parseJsonValue(value) as Revision, ...this.revisions(name)])
    }
  }

  all(): ProjectRecord[] {
    return [...this.#records.byName.values()]
  }

  /** Returns an empty record for a new project. */
  get(name: string): ProjectRecord {
    return this.#records.get(name) ?? { name, hosts: [], knownServices: [], secrets: [] }
  }

  update(name: string, change: (record: ProjectRecord) => Partial<ProjectRecord>): Promise<void> {
    return this.#changes.run(() => this.#records.set(name, { ...this.get(name), ...change(this.get(name)) }))
  }

  /** Only for a project that has left nothing behind. */
  delete(name: string): Promise<void> {
    return this.#changes.run(async () => {
      await this.releaseCommandLog.forget({ scope: 'project', subject: name })
      await this.#records.delete(name)
    })
  }

  /** Newest first. */
  revisions(name: string): readonly Revision[] {
    return this.#revisions.get(name) ?? []
  }

  /** Returns the writes that add or replace a revision, and a function to call once they are durable. */
  prepareRevision(name: string, revision: Revision): [writes: StoreWrite[], onStored: () => void] {
    const all = [revision, ...this.revisions(name).filter(({ number }) => number !== revision.number)]
    const successful = goodVersions(all).slice(0, SUCCESSFUL_MIN)
    const expired = all.slice(REVISIONS_MAX).filter((each) => !successful.includes(each))
    const put: StoreWrite = { type: 'put', key: keyOf(name, revision), value: jsonValue(revision) }
    const onStored = (): void => {
      // Another revision may have been amended in the meantime.
      const replaced = [revision, ...expired].map(({ number }) => number)
      const kept = [revision, ...this.revisions(name).filter(({ number }) => !replaced.includes(number))]
      this.#revisions.set(
        name,
        kept.sort((a, b) => b.number - a.number),
      )
    }
    return [[put, ...deletesOf(name, expired)], onStored]
  }

  async saveRevision(name: string, revision: Revision): Promise<void> {
    const [operations, onStored] = this.prepareRevision(name, revision)
    await this.#store.transact({ operations })
    onStored()
  }

  /** Changes a revision that has ended, if it still exists. An operation may be storing a later one at the same time. */
  amendRevision(name: string, number: number, fields: Partial<Revision>): Promise<void> {
    return this.#changes.run(async () => {
      const known = this.revisions(name).find((each) => each.number === number)
      if (!known) return

      const revision = { ...known, ...fields }
      await this.#store.transact({
        operations: [{ type: 'put', key: keyOf(name, revision), value: jsonValue(revision) }],
      })
      this.#revisions.set(
        name,
        this.revisions(name).map((each) => (each.number === number ? revision : each)),
      )
    })
  }

  forgetRevisions(name: string): Promise<void> {
    return this.#changes.run(async () => {
      if (!this.#revisions.has(name)) return
      await this.#store.transact({ operations: deletesOf(name, this.revisions(name)) })
      this.#revisions.delete(name)
    })
  }
}

/** Returns the successful revisions, but only the newest of those with the same code and file. */
export function goodVersions(revisions: readonly Revision[]): Revision[] {
  const good = revisions.filter(({ state }) => state === 'succeeded')
  return [...Map.groupBy(good, ({ basedOn, number }) => basedOn ?? number).values()].flatMap(([newest]) => newest ?? [])
}

function keyOf(name: string, { number }: Revision): string {
  return `${REVISIONS}${name}/${String(number).padStart(10, '0')}`
}

function deletesOf(name: string, revisions: readonly Revision[]): StoreWrite[] {
  return revisions.map((revision) => ({ type: 'delete', key: keyOf(name, revision) }))
}
