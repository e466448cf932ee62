import { isDeepStrictEqual } from 'node:util'
import { Semaphore } from '../../../base/async/semaphore.ts'
import type { Random } from '../../../base/random.ts'
import type { HostSteps } from '../../contract/host-steps.ts'
import type { OperationKind, OperationStatus } from '../../contract/operation.ts'
import { keepsFile, type ProjectRequest, type RevisionKind } from '../../contract/project.ts'
import type { SecretValue } from '../../contract/secrets.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { PlannedStep } from '../operations/operation.ts'
import type { Reconciler } from '../reconciler.ts'
import { saveVariables } from '../variables/stored-variables.ts'
import { missingSecrets, randomSecret } from './generated-secrets.ts'
import { newRevision, type RevisionContent } from './new-revision.ts'
import type { PlannedProject } from './plan-project.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { ownedServices, plansOf, projectTarget } from './project-services.ts'
import { deploymentIn } from './project-state.ts'
import { deploySteps, withFirstSteps } from './project-steps.ts'
import type { Revision } from './project-store.ts'
import { changesSecrets, isSameRevision, runningRevision } from './revisions.ts'
import { undoModeOf } from '../trials/undo-mode.ts'
import { requestsBucket } from '../../../base/services/buckets.ts'

export interface ChangeNeeds extends ProjectNeeds {
  random: Random
  reconciler: Reconciler
}

/** A request whose plan has no refusals. */
interface AcceptedChange {
  request: ProjectRequest
  planned: PlannedProject
  hosts: HostSteps
  by: string
}

/** How many bundles a standby is asked to copy at once. */
const TRANSFERS_MAX = 4

const OPERATION_KINDS: Readonly<Record<RevisionKind, OperationKind>> = {
  deploy: 'deploy',
  file: 'deploy',
  service: 'deploy',
  release: 'deploy',
  update: 'deploy',
  rollback: 'rollback',
  variables: 'variables',
  secrets: 'variables',
}

/**
 * Stores a change as a revision, and starts the operation that carries it out. Call it in the project's turn.
 * @returns undefined if no step is needed
 */
export async function beginChange(needs: ChangeNeeds, change: AcceptedChange): Promise<OperationStatus | undefined> {
  const { records, operations, reconciler, secrets } = needs
  const { request, planned, hosts, by } = change
  const { project, variables, secretValues } = request
  const { rollouts, stopped, parts, plan } = planned

  const first = parts.flatMap((part) => part.first ?? [])
  const last = parts.flatMap((part) => part.last ?? [])
  const pruned = request.prune ? plan.unlisted : []
  const owners = ownersOf(needs, request)
  const steps = withFirstSteps(first, deploySteps({ rollouts, last, hosts, stopped, pruned, owners }))
  await replicateBundles(needs, planned)

  const revision = revisionFor(needs, change, steps)
  const isIdle = steps.length === last.length && (keepsFile(request) || repeatsLatest(needs, project, revision))
  if (!keepsFile(request)) await storeFile(needs, change, revision, isIdle)
  if (secretValues) await reconciler.inTurn(() => secrets.setAll(secretValues, by))

  const skipsPageCheck = request.skipsCheck || (request.rollback && request.force)
  const operation = {
    ...projectTarget(project),
    kind: OPERATION_KINDS[revision.kind],
    by,
    steps,
    skipsPageCheck,
    effects: revision.effects,
    ...(request.kind === 'update' && { isAtomic: true }),
  }
  if (!isIdle)
    return operations.begin({ ...operation, revision: revision.number }, ...records.prepareRevision(project, revision))

  // Otherwise, variables are stored only once the services have accepted them.
  if (variables) await saveVariables(needs, project, variables)
  // A renamed key needs no step, but the nodes must learn it.
  reconciler.requestPass()
  return steps.length > 0 ? operations.begin(operation) : undefined
}

/** The next leader continues the operation, so it must have the bundles of the steps that have not begun. */
async function replicateBundles({ artifacts }: ChangeNeeds, { rollouts, parts }: PlannedProject): Promise<void> {
  const inputs = parts.flatMap((part) => part.inputs ?? [])
  const deployed = rollouts.flatMap((step) => (step.action === 'deploy' ? (step.request?.artifact ?? []) : []))
  // A bundle that has yet to be built is copied by its build.
  const digests = new Set([...inputs, ...deployed.filter((digest) => artifacts.get(digest))])

  const slots = new Semaphore(TRANSFERS_MAX)
  await Promise.all([...digests].map((digest) => slots.run(async () => artifacts.replicate?.(digest))))
}

/** Returns every service that the project has, has had, or is about to get. */
function ownersOf(needs: ChangeNeeds, { project, services }: ProjectRequest): string[] {
  const { knownServices } = needs.records.get(project)
  return [...new Set([...knownServices, ...services.map(({ service }) => service), ...ownedServices(needs, project)])]
}

function revisionFor(needs: ChangeNeeds, change: AcceptedChange, steps: readonly PlannedStep[]): Revision {
  const { request, planned, hosts, by } = change
  const { kind = 'deploy', reason, undoes, secretValues = [] } = request
  const revision = newRevision(needs, {
    kind,
    by,
    proposedBy: request.proposedBy,
    reason,
    undoes,
    current: planned.current,
    next: planned.next,
    effects: [...planned.effects, ...(hosts.effects ?? [])],
    changedServices: steps.flatMap((step) => ('service' in step ? step.service : [])),
    secretVersions: Object.fromEntries(secretValues.map(({ name }) => [name, needs.secrets.nextVersion(name)])),
    content: keepsFile(request) ? undefined : contentOf(needs, change),
  })
  revision.undo = undoModeOf(request, revision.undo)

  // The services that a change leaves out must still be able to build again.
  const untouched = (revision.builds ?? []).filter(
    ({ service }) => !request.services.some((each) => each.service === service),
  )
  for (const part of planned.parts) Object.assign(revision, part.revision)
  if (untouched.length > 0) revision.builds = [...new Set([...(revision.builds ?? []), ...untouched])]
  return revision
}

function contentOf(needs: ChangeNeeds, { request, planned, hosts }: AcceptedChange): RevisionContent {
  const { services, file, source, rollback } = request
  const secrets = new Map<string, number | null>()
  for (const name of rollback?.ownSecrets ?? []) secrets.set(name, null)
  for (const { name, value } of services.flatMap(({ secretValues = [] }) => secretValues))
    secrets.set(name, needs.secrets.isLatest(name, value) ? null : needs.secrets.nextVersion(name))

  const definitions = services.flatMap(({ service, definition }) =>
    definition ? { service, artifact: deploymentIn(planned.next, service)?.artifact, definition } : [],
  )
  return {
    file,
    source,
    definitions,
    deployments: planned.next.deployments,
    hosts: hosts.owned,
    unlisted: planned.plan.unlisted,
    replacedData: planned.replacedData,
    rollbackTo: rollback?.to,
    rehearsed:
      request.rehearsed ??
      (request.rehearses && planned.rollouts.length === 0 ? runningRehearsed(needs, request.project) : undefined),
    secrets: Object.fromEntries(secrets),
  }
}

function runningRehearsed({ records, state }: ChangeNeeds, project: string): Revision['rehearsed'] {
  return runningRevision(records.revisions(project), plansOf(project, state.plans()))?.revision.rehearsed
}

function repeatsLatest({ records }: ChangeNeeds, project: string, revision: Revision): boolean {
  const [latest] = records.revisions(project)
  if (latest?.state !== 'succeeded' || latest.undo !== revision.undo) return false
  if (!isDeepStrictEqual(latest.rehearsed, revision.rehearsed)) return false
  return !changesSecrets(revision) && isSameRevision(latest, revision)
}

/** Claims the services, hosts and secrets that a file names for its project. */
async function storeFile(
  needs: ChangeNeeds,
  { request, planned, hosts, by }: AcceptedChange,
  { file, source, definitions }: Revision,
  isIdle: boolean,
): Promise<void> {
  const { project, services } = request
  // A rollback never restores these, so the revision does not list them.
  const generated = missingSecrets(needs, services).map((secret) => ({
    name: secret.name,
    value: 'value' in secret ? secret.value : randomSecret(needs.random, secret.length),
  }))
  const values = [...services.flatMap(({ secretValues = [] }) => secretValues), ...generated]

  await needs.records.update(project, (record) => ({
    ...planned.recordOf(record),
    definitions,
    withoutBackups: servicesWithoutBackups(record.withoutBackups, services),
    knownServices: ownersOf(needs, request),
    secrets: [...new Set([...record.secrets, ...values.map(({ name }) => name)])],
    hosts: projectHosts(request, hosts),
    ...(!isIdle && { file, source }),
  }))
  await adopt(needs, project, [...services.map(({ service }) => service), ...ownedServices(needs, project)], values, by)
}

/** A change that says nothing about a service's backups, such as a rollback, keeps the earlier choice. */
function servicesWithoutBackups(before: readonly string[] = [], services: ProjectRequest['services']): string[] {
  const decided = services.filter(({ backup }) => backup !== undefined)
  const kept = before.filter((name) => decided.every(({ service }) => service !== name))
  return [...kept, ...decided.flatMap(({ service, backup }) => (backup === false ? service : []))]
}

/** Makes the services that exist the project's, and stores the secrets. Neither restarts anything: a deployment pins the versions of its secrets. */
function adopt(
  { state, secrets, reconciler }: ChangeNeeds,
  project: string,
  services: readonly string[],
  values: readonly SecretValue[],
  by: string,
): Promise<void> {
  return reconciler.inTurn(async () => {
    for (const service of services) {
      const plan = state.plan(service)
      if (!plan || deploymentOf(plan).project !== undefined) continue
      await state.setPlan({
        ...plan,
        deployments: plan.deployments.map((deployment) => ({ ...deployment, project })),
      })
      reconciler.requestPass()
    }
    for (const { name, value } of values) await secrets.set(name, value, by)
  })
}

/** The first host is shown as the project's address, so those of buckets come last. */
function projectHosts({ services }: ProjectRequest, { owned, removed }: HostSteps): string[] {
  const buckets = services.filter(requestsBucket).map(({ service }) => service)
  const ofBuckets = owned.filter(({ service }) => buckets.includes(service)).map(({ host }) => host)

  // A host stays the project's until it has been removed, which a failed deploy does not do.
  const all = [...new Set([...owned.map(({ host }) => host), ...removed])].sort()
  return all.sort((a, b) => Number(ofBuckets.includes(a)) - Number(ofBuckets.includes(b)))
}
