import type { Deployment } from '../../contract/deployment.ts'
import { isVersion, type RevisionKind } from '../../contract/project.ts'
import { codeOf } from '../../plan/data-history.ts'
import { changedVariables } from './compare-states.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { plansOf } from './project-services.ts'
import { deploymentIn, type ProjectState } from './project-state.ts'
import type { ReplacedValues, Revision, StoredBuild } from './project-store.ts'
import { runningRevision } from './revisions.ts'
import { copiesOf } from '../undo/change-effects.ts'
import type { ChangeEffect } from '../../contract/undo-verdict.ts'

/** The part of a revision that comes from the project's code and file, and that a rollback returns to. */
export type RevisionContent = Pick<
  Revision,
  | 'file'
  | 'source'
  | 'deployments'
  | 'definitions'
  | 'hosts'
  | 'unlisted'
  | 'replacedData'
  | 'secrets'
  | 'builds'
  | 'rehearsed'
  | 'basedOn'
  | 'rollbackTo'
>

/** A change from one state of a project to the next. */
export interface StateChange extends Pick<Revision, 'by' | 'proposedBy' | 'reason' | 'undoes' | 'changedServices'> {
  kind: RevisionKind
  current: ProjectState
  next: ProjectState
  effects: readonly ChangeEffect[]
  /** The new version of each secret that the user sets with it. */
  secretVersions?: Readonly<Record<string, number>>
  /** Omitted if it keeps the code and the file. */
  content?: RevisionContent | undefined
}

export type RevisionNeeds = Pick<ProjectNeeds, 'clock' | 'state' | 'records' | 'secrets'>

/** Returns the revision that records a change, of whatever kind. Call it before anything has changed. */
export function newRevision(needs: RevisionNeeds, change: StateChange): Revision {
  const { kind, by, reason, undoes, changedServices, next, secretVersions = {} } = change
  const revisions = needs.records.revisions(next.project)
  const running = runningRevision(revisions, plansOf(next.project, needs.state.plans()))?.revision

  const revision: Revision = {
    ...(change.content ?? repeatedContent(running ?? revisions[0], change)),
    number: (revisions[0]?.number ?? 0) + 1,
    kind,
    state: 'running',
    atMs: needs.clock.wallMs(),
    by,
    proposedBy: change.proposedBy,
    reason,
    undoes,
    undo: revisions.find(({ state }) => state === 'succeeded')?.undo,
    changedServices,
    effects: change.effects,
    replaced: { revision: running?.number, ...replacedValues(needs, change) },
  }
  if (kind === 'variables' || kind === 'secrets') revision.variables = { stored: next.variables, secretVersions }
  return revision
}

/** Repeats the revision that runs, with the bundles that the same code has now. */
function repeatedContent(base: Revision | undefined, { kind, current, next }: StateChange): RevisionContent {
  const { file, source, hosts = [], unlisted = [], replacedData, definitions = [], secrets = {} } = base ?? {}
  const rebuilt = (specified: Deployment): Deployment => {
    const actual = deploymentIn(next, specified.service)
    // A newer build of a published image counts as other code, but the file still names it.
    const compared = kind === 'update' ? deploymentIn(current, specified.service) : actual
    if (!actual || !compared || codeOf(compared) !== codeOf(specified)) return specified

    // Copies follow the cluster, and the file still says `auto`.
    if (copiesOf(actual) !== copiesOf(specified)) return actual
    return { ...specified, artifact: actual.artifact, code: actual.code }
  }
  // A rollback may return to this revision, so it must not hold versions that have been refused.
  const deployments = base?.state === 'succeeded' ? base.deployments.map(rebuilt) : next.deployments

  return {
    file,
    source,
    hosts,
    unlisted,
    replacedData,
    deployments,
    basedOn: isVersion({ kind }) ? undefined : (base?.basedOn ?? base?.number),
    definitions: definitions.map((each) => ({
      ...each,
      artifact: deploymentIn({ deployments }, each.service)?.artifact ?? each.artifact,
    })),
    secrets: Object.fromEntries(Object.keys(secrets).map((name) => [name, null])),
    rehearsed: base?.rehearsed,
    builds: base?.builds?.filter(({ artifact }) => artifact).map(asReused),
  }
}

function asReused({ log: _log, message: _message, ...build }: StoredBuild): StoredBuild {
  return { ...build, state: 'reused' }
}

function replacedValues({ secrets }: RevisionNeeds, change: StateChange): ReplacedValues {
  const { kind, current, next, changedServices, secretVersions = {} } = change
  if (kind === 'service') return { deployment: deploymentIn(current, changedServices[0] ?? '') }
  if (kind !== 'variables' && kind !== 'secrets') return {}

  const names = changedVariables(current.variables, next.variables)
  const variables = names.map((name) => [name, current.variables.find((each) => each.name === name) ?? null] as const)

  const versions: Record<string, number> = {}
  for (const [name, newVersion] of Object.entries(secretVersions)) {
    const inUse = current.deployments.map((deployment) => deployment.secretVersions?.[name] ?? 0)
    const previous = Math.max(0, ...inUse.filter((version) => version < newVersion))
    if (secrets.version(name, previous) === previous) versions[name] = previous
  }
  return { variables: Object.fromEntries(variables), secretVersions: versions }
}
