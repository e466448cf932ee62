import { ownValue } from '../../../base/json/own-value.ts'
import { plural } from '../../../base/text/plural.ts'
import { mayHoldCredential } from '../../../base/secrets/find-credentials.ts'
import { compareHosts, takenBackFirst } from '../../contract/compare-hosts.ts'
import type { ComparisonRow } from '../../contract/comparison.ts'
import { type Deployment, versionText } from '../../contract/deployment.ts'
import type { StoredVariable } from '../../contract/project-variables.ts'
import { commitText } from '../../contract/source.ts'
import { codeOf } from '../../plan/data-history.ts'
import { type Change, shorten } from '../../plan/diff-deployments.ts'
import type { OrchestratorArtifacts } from '../orchestrator-artifacts.ts'
import { changedSettings } from '../prepare-deployment.ts'
import { missingReleaseCommandText, newerDataText } from '../release-command.ts'
import { dataAgeIn, deploymentIn, type ProjectState } from './project-state.ts'
import type { Revision } from './project-store.ts'
import { publicationText, quotaText } from '../../../base/services/buckets.ts'

export interface ComparisonContext {
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  /** Newest first. */
  revisions: readonly Revision[]
  /** The running commits that the client did not find in the history of the new one. */
  lacksCommits?: readonly string[] | undefined
}

/** How the settings in a service's plan are shown. The rest of the path follows the title. */
const SETTINGS: readonly [path: RegExp, title: string, kind: ComparisonRow['kind']][] = [
  [/^(env|variables|(exec|container)\.env)\./, 'Variable ', 'variable'],
  [/^(config|defaultConfig)(\.|$)/, 'Configuration ', 'variable'],
  [/^(exec|container)\.(?=labels|build)/, '', 'variable'],
  [/^secrets\./, 'Secret ', 'secret'],
  [/^uses\./, 'Connection ', 'setting'],
  [/^volumes\./, 'Volume ', 'setting'],
  [/^keep\./, 'Volume of ', 'setting'],
  [/^dependsOn\./, 'Waits for ', 'setting'],
  [/^granted\./, 'Permission ', 'setting'],
  [/^placement\.labels\./, 'Node label ', 'setting'],
  [/^container\.image$/, 'Image', 'setting'],
  [/^count$/, 'Instances', 'setting'],
  [/^check$/, 'Checked pages', 'setting'],
  [/^healthyFor$/, 'Healthy for', 'setting'],
]
/** Other rows say the same in words. */
const COVERED_SETTINGS = /^(artifact|project|permissions\..*)$/
/** The row of a new service says these. */
const IN_SUMMARY = /^(version|count|database|release|container\.image)$/

/** Lists what differs between two states of a project, worded for whoever decides about the change. */
export function compareStates(current: ProjectState, next: ProjectState, context: ComparisonContext): ComparisonRow[] {
  const ofVariables = compareVariables(current, next, context)
  const rows = [...ofVariables, ...compareHosts(current.hosts, next.hosts), ...compareData(current, next)]

  for (const after of next.deployments) {
    const before = deploymentIn(current, after.service)
    if (before !== after) rows.push(...compareService(before, after, context, ofVariables))
    rows.push(...compareReleaseCommand(current, next, after))
  }

  for (const removed of current.deployments) {
    const { service } = removed
    if (deploymentIn(next, service)) continue
    const takesBack = `${service} is removed. Its data is kept`
    rows.push({ kind: 'service', service, subject: 'Service', current: summaryOf(removed, context), takesBack })
  }
  return takenBackFirst(rows)
}

/** Only operators can change these variables, and they may read the values, except that of a variable which becomes a secret. */
function compareVariables(current: ProjectState, next: ProjectState, context: ComparisonContext): ComparisonRow[] {
  const secrets = [...current.variables, ...next.variables].flatMap(({ name, secret }) => (secret ? name : []))
  const textOf = ({ name, value }: StoredVariable): string | undefined => {
    if (value === undefined) return '(secret)'
    return secrets.includes(name) || mayHoldCredential(name, value) ? '(hidden)' : shorten(value)
  }

  const rows: ComparisonRow[] = []
  for (const name of changedVariables(current.variables, next.variables)) {
    const before = current.variables.find((each) => each.name === name)
    const after = next.variables.find((each) => each.name === name)
    const row: ComparisonRow = {
      kind: (after ?? before)?.secret === undefined ? 'variable' : 'secret',
      subject: `Variable ${name}`,
      current: before ? textOf(before) : defaultOf(current, name, context),
      after: after && textOf(after),
    }
    if (row.after === row.current) row.after = '(another value)'
    rows.push(row)
  }
  return rows
}

/** Returns the names of the variables that were added, removed or set. */
export function changedVariables(current: readonly StoredVariable[], next: readonly StoredVariable[]): string[] {
  const byName = (variables: readonly StoredVariable[]): Map<string, string> =>
    new Map(
      variables.map(({ name, value, secret, changedAtMs }) => [name, JSON.stringify([value, secret, changedAtMs])]),
    )
  const before = byName(current)
  const after = byName(next)
  return [...new Set([...after.keys(), ...before.keys()])].filter((name) => before.get(name) !== after.get(name))
}

/** A project variable replaces the default of a detected framework, such as `NODE_ENV`. */
function defaultOf({ deployments }: ProjectState, name: string, context: ComparisonContext): string | undefined {
  for (const { artifact, database } of deployments) {
    const value = ownValue(context.artifacts.get(artifact)?.manifest.exec?.env ?? {}, name)
    if (value !== undefined && !database && !mayHoldCredential(name, value)) return `${shorten(value)} (default)`
  }
  return undefined
}

function compareData(current: ProjectState, next: ProjectState): ComparisonRow[] {
  const added = next.dataHistory.slice(current.dataHistory.length).filter((event) => event.kind === 'replacement')
  return added.map(({ directory, restoredToMs }) => {
    const row = { kind: 'data', subject: `Data of ${directory}`, current: 'as it is now' } as const
    if (restoredToMs === undefined)
      return { ...row, after: 'from another service', takesBack: `All data of ${directory} is replaced` }

    const time = `${new Date(restoredToMs).toISOString().slice(0, 19).replace('T', ' ')} UTC`
    return { ...row, after: `as of ${time}`, takesBack: `${directory} loses every change since ${time}` }
  })
}

/** @param ofVariables the rows of the project's variables, which need no second row for each service */
function compareService(
  before: Deployment | undefined,
  after: Deployment,
  context: ComparisonContext,
  ofVariables: readonly ComparisonRow[],
): ComparisonRow[] {
  const { service } = after
  const rows: ComparisonRow[] = []
  const bundles = {
    before: before && context.artifacts.get(before.artifact),
    next: context.artifacts.get(after.artifact),
  }
  const changes = changedSettings(before, after, bundles)
  if (!before) rows.push({ kind: 'service', service, subject: 'Service', after: summaryOf(after, context) })
  else if (hasOtherCode(before, after, changes, context)) rows.push(compareCode(before, after, context))

  // The settings of a new database or bucket follow from its kind.
  if (!before && (after.database ?? after.bucket)) return rows

  for (const change of changes) {
    if (COVERED_SETTINGS.test(change.path) || (!before && IN_SUMMARY.test(change.path))) continue
    const row = settingRow(service, change)
    const isListed = change.path.startsWith('variables.') && ofVariables.some(({ subject }) => subject === row.subject)
    if (!isListed) rows.push(row)
  }
  return rows
}

/** The bundle of a database or of a published image holds little but settings, which have their own rows. */
function hasOtherCode(
  before: Deployment,
  after: Deployment,
  changes: readonly Change[],
  context: ComparisonContext,
): boolean {
  if (codeOf(before) === codeOf(after)) return false
  const isReadyMade = (after.database ?? after.bucket) !== undefined || imageOf(after, context) !== undefined
  return !isReadyMade || changes.length === 1
}

export function settingRow(service: string, { path, from, to }: Change): ComparisonRow {
  const [pattern = /^/, title = '', kind = 'setting'] = SETTINGS.find(([each]) => each.test(path)) ?? []
  const subject = path.replace(pattern, title).replace(/^./, (letter) => letter.toUpperCase())
  const textOf = (value: string | undefined): string | undefined =>
    value && path === 'version' ? versionText(value) : value

  const row: ComparisonRow = { kind, service, subject, current: textOf(from), after: textOf(to) }
  if (from === to) row.after = '(another value)'
  if (path === 'bucket' && from === 'private' && to === 'public') row.takesBack = publicationText(service)
  if (to === undefined && /^(uses|volumes)\./.test(path)) row.takesBack = `${service} no longer uses ${from}`
  return row
}

function compareCode(before: Deployment, after: Deployment, context: ComparisonContext): ComparisonRow {
  const current = codeText(before, context)
  const next = codeText(after, context)
  return {
    kind: 'code',
    service: after.service,
    subject: 'Code',
    current,
    after: next === current ? `${next}, with other files or settings` : next,
    takesBack: withdrawnCode(before, after, context),
  }
}

/** Says if the new code lacks what runs, or replaces what a rollback has chosen. */
function withdrawnCode(before: Deployment, after: Deployment, context: ComparisonContext): string | undefined {
  const { revisions, lacksCommits = [] } = context
  const versions = revisions.filter(({ state, basedOn }) => state === 'succeeded' && basedOn === undefined)
  const [latest] = versions

  // A service keeps the commit that last changed it, which may be older than the project's.
  const lacking = [before.source, latest?.source].find((source) => lacksCommits.includes(source?.commit ?? ''))
  if (lacking) return `The new code lacks the running commit ${sourceText(lacking)}`

  const from = firstRevisionOf(before, revisions)
  const to = firstRevisionOf(after, revisions)
  if (to !== undefined && from !== undefined && to < from)
    return `Older code replaces ${sourceText(before.source) ?? `that of revision ${from}`}`

  const rollback = versions.find(({ kind }) => kind !== 'file' && kind !== 'update')
  if (rollback?.rollbackTo === undefined) return undefined
  return `New code ends the rollback to revision ${rollback.rollbackTo}`
}

function firstRevisionOf(deployment: Deployment, revisions: readonly Revision[]): number | undefined {
  const { service, source } = deployment
  const hasSameCode = (revision: Revision): boolean => {
    const other = deploymentIn(revision, service)
    if (!other) return false
    const isCommitted = source?.commit !== undefined && !source.isModified && !other.source?.isModified
    return codeOf(other) === codeOf(deployment) || (isCommitted && other.source?.commit === source.commit)
  }
  return revisions.findLast(hasSameCode)?.number
}

function codeText(deployment: Deployment, { revisions }: ComparisonContext): string {
  const number = firstRevisionOf(deployment, revisions)
  return sourceText(deployment.source) ?? (number === undefined ? 'as uploaded' : `as in revision ${number}`)
}

function sourceText({ commit, isModified, subject }: Deployment['source'] = {}): string | undefined {
  const text = commitText({ commit, is_modified: isModified })
  return text && shorten(subject ? `${text} ${subject}` : text)
}

function imageOf({ artifact }: Deployment, { artifacts }: ComparisonContext): string | undefined {
  const bundle = artifacts.get(artifact)
  return bundle?.image ? undefined : bundle?.manifest.container?.image
}

function summaryOf(deployment: Deployment, context: ComparisonContext): string {
  const { database, bucket, job, count, source } = deployment
  if (bucket) return bucketSummary(bucket)
  if (database) return `${database.kind}:${database.version}${database.copies ? `, ${database.copies} copies` : ''}`

  const instances = count === 'every' ? 'on every node' : plural(count, 'instance')
  const code = imageOf(deployment, context) ?? sourceText(source)
  return [job ? 'job' : instances, code].filter(Boolean).join(', ')
}

function bucketSummary({ access, copies, quotaMb }: NonNullable<Deployment['bucket']>): string {
  const kind = access === 'public' ? 'public bucket, which anyone can read' : 'private bucket'
  return [kind, copies && `${copies} copies`, quotaMb && `up to ${quotaText(quotaMb)}`].filter(Boolean).join(', ')
}

/** Says whether a service's release command runs, and warns if its code and its data will not match. */
function compareReleaseCommand(current: ProjectState, next: ProjectState, after: Deployment): ComparisonRow[] {
  const { service, release } = after
  const before = deploymentIn(current, service)
  const decision = next.releaseCommands.get(service)
  const age = dataAgeIn(next, after)
  const row = { kind: 'release', service, subject: 'Release command' } as const
  const isOtherCode = !before || codeOf(before) !== codeOf(after)

  if (release && decision?.runs) {
    const hasRunBefore = next.dataHistory.some((event) => event.kind === 'release' && event.code === codeOf(after))
    const isOutdated = hasRunBefore && age.kind === 'newer'
    const takesBack = isOutdated ? `${newerDataText(age.cause)}, which this older command may undo` : undefined
    return [{ ...row, after: `runs: ${shorten(release.command)}`, takesBack }]
  }

  const isAffected = isOtherCode || next.dataHistory.length > current.dataHistory.length
  const skipped = { ...row, after: 'does not run' }
  if (release && age.kind === 'older' && (isAffected || decision))
    return [{ ...skipped, takesBack: missingReleaseCommandText(after, age.cause) }]
  if (age.kind === 'newer' && isOtherCode && (release ?? before?.release))
    return [{ ...skipped, takesBack: `${newerDataText(age.cause)}, and stays as it is` }]
  return decision ? [skipped] : []
}
