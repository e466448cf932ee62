import type { Semaphore } from '../../../base/async/semaphore.ts'
import type { Recovery } from '../../../base/cluster/recovery.ts'
import type { Logger } from '../../../base/logging/log.ts'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Clock } from '../../../base/time.ts'
import type { Operations, OperationStatus } from '../../../deploy/contract/operation.ts'
import type { Projects } from '../../../deploy/contract/project.ts'
import type { Previews } from '../../contract/previews.ts'
import type { PlannedPush, PushAccount } from '../../contract/push-account.ts'
import type { PushClientInput, PushVariables } from '../../contract/repository.ts'
import type { Heads } from '../../plan/pushes.ts'
import type { PushJob, PushJobResult } from '../jobs/push-job.ts'
import type { sendCommitStatus } from './forge.ts'
import type { ForgeChecks } from './forge-checks.ts'
import type { listBranches } from './git-remote.ts'
import type { PushStore } from './push-store.ts'
import type { RepositoryRecord } from './repository-record.ts'
import type { SandboxFacts } from '../../plan/missing-sandbox.ts'

export interface WatcherNeeds {
  clock: Clock
  log: Logger
  store: ControlStore
  recovery: Pick<Recovery, 'pendingSinceMs'>
  projects: Pick<Projects, 'get' | 'revisions' | 'servicesOf' | 'rehearsalStart'>
  operations: Pick<Operations, 'list' | 'get'>
  previews: Pick<Previews, 'list' | 'reserve' | 'remove' | 'settings'>
  nodes: () => readonly SandboxFacts[]
  external: ExternalHosts
  listBranches: typeof listBranches
  sendCommitStatus: typeof sendCommitStatus
  checks: ForgeChecks
  /** Says, in words that may be public, how a project's site fails although its deploy has succeeded. */
  siteFailure?(project: string): string | undefined
  /** Returns the first source of a project whose build has the same inputs as that of this one. */
  sourceOrigin: (project: string, source: string) => string
  runJob: (job: PushJob) => Promise<PushJobResult>
  /** @param original is set if the project is a preview */
  openAccount: (project: string, original?: string) => PushAccount
  summary: PushSummary
  pushVariables: (project: string, isPreview: boolean) => PushVariables
  /** Returns the origin of the dashboard and the API, as others reach them. */
  publicUrl: () => string
  proposalDefaults: () => Pick<PushClientInput, 'domain' | 'databaseVersions' | 'nodes'>
  /** Returns the URL of a host. */
  hostUrl: (host: string) => string
}

/** Limits the polls and sandboxes of all repositories. Previews have their own limit, so that they never delay production. */
export type Turns = Record<'polls' | 'deploys' | 'previews' | 'rehearsals', Semaphore> & { pollEveryMs: () => number }

/** Words the end of a push's log, from facts that other features have. */
export interface PushSummary {
  /** The result of an operation that has ended, after the last output of the jobs that failed in it. */
  ofOperation(operation: OperationStatus): Promise<string>
  /** The addresses and checked pages after a successful deploy. With its plan, also advice on new hosts and data. */
  ofProject(project: string, planned?: PlannedPush): string
}

/** What a watcher shares with the parts that work for it. */
export interface Watched {
  needs: WatcherNeeds
  store: PushStore
  record: () => RepositoryRecord
  heads: () => Heads | undefined
  /** Aborts once the repository is no longer watched. */
  signal: AbortSignal
}
