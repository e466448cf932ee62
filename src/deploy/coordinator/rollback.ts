import { hash } from 'node:crypto'
import { ownValue } from '../../base/json/own-value.ts'
import { fixedPorts } from '../../bundles/index.ts'
import { type Deployment, type HistoryEntry, secretNamesOf } from '../contract/deployment.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import type { RollbackPreview, RollbackRequest } from '../contract/rollback.ts'
import { diffManifests } from '../plan/diff-manifests.ts'
import { cancelChange, deploymentOf, diffDeployments, type ServicePlan } from '../plan/index.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import { withEngineLabel } from './container-checks.ts'
import type { DeploymentPreviewNeeds } from './deployment-preview.ts'
import { limitRefusals } from './limited-deploy.ts'
import { isSameApartFromSecretValues, withProcessGeneration } from './next-deployment.ts'
import { loginVersion } from './projects/generated-secrets.ts'
import type { Revision } from './projects/project-store.ts'
import { isOfFailedRevision } from './projects/revisions.ts'
import { lastOtherVersion } from './retained-versions.ts'
import { brokenUses, useRefusals } from './use-checks.ts'
import { abandonedVolumes } from './volume-checks.ts'
import { withCurrentVariables } from './variables/inheritance.ts'
import { checkClusterSecrets } from './cluster-secrets.ts'
import { withCurrentKeptPaths } from '../plan/kept-paths.ts'
import { withLaterSecrets } from '../plan/secret-variables.ts'
import { copiesOf } from './undo/change-effects.ts'
import { restoredAccess, versionIn } from './undo/service-access.ts'

interface RollbackNeeds extends DeploymentPreviewNeeds {
  /** Number of versions of each service for which the bundle is retained. */
  versionsKept: number
  revisionsOf: (project: string) => readonly Revision[]
}

type Refusals = RollbackPreview['refusals']

export interface PreparedRollback {
  preview: RollbackPreview
  /** The plan that cancels the rollout in progress, or the generation to roll out. Absent if there is nothing to return to. */
  outcome?: { cancelled: ServicePlan } | { deployment: Deployment }
}

/**
 * Decides what a rollback does, for both the preview and the rollback itself. Has no side effects.
 * @param history newest first
 */
export function prepareRollback(
  needs: RollbackNeeds,
  plan: ServicePlan,
  history: readonly HistoryEntry[],
  request: RollbackRequest & { by: string },
): PreparedRollback {
  const { state, secrets, artifacts, clock } = needs
  const { service, rollout } = plan
  const { generation, by } = request
  const current = deploymentOf(plan)
  if (generation === undefined && rollout.state === 'running') {
    const cancelled = cancelChange(plan, `cancelled by ${by}`, clock.wallMs())
    const target = rollout.from === undefined ? undefined : deploymentOf(cancelled)
    const summary = !target
      ? `Cancel the rollout of ${service} and stop it, because it has no working version to return to`
      : rollout.isReturning
        ? `${service} is already returning to ${named(target)}`
        : `Cancel the rollout of ${service} and return to ${named(target)}`
    const preview = previewOf(needs, plan, request, { summary, target, result: deploymentOf(cancelled) })
    return { preview, outcome: { cancelled } }
  }
  const revisions = current.project === undefined ? [] : needs.revisionsOf(current.project)
  const worked = history.filter(({ deployment }) => !isOfFailedRevision(deployment, revisions))
  const earlier =
    generation === undefined
      ? lastOtherVersion(current, worked)
      : history.find(({ deployment }) => deployment.generation === generation)?.deployment
  const target =
    earlier &&
    withCurrentLogins(needs, request.isExact ? earlier : withLastingChanges(needs, earlier, current, history))
  if (!target) {
    const message =
      generation === undefined
        ? 'it has no earlier successful version to roll back to. Deploy the version you want'
        : `it has no generation ${generation} in its history. Run "p2p history ${service}" to list the available generations`
    const refusals = [{ code: 'P2P_DEPLOY_NO_EARLIER', message }]
    const summary = `${service} cannot be rolled back`
    return { preview: previewOf(needs, plan, {}, { summary, target, result: current, refusals }) }
  }
  const running = artifacts.get(current.artifact)
  const restored = artifacts.get(target.artifact)
  const next = state.lastGeneration(service) + 1
  const returned = rolledBackTo(target, current, {
    version: (name, wanted) => secrets.version(name, loginVersion(state, service, name) ?? wanted),
  })
  const deployment = withProcessGeneration(current, {
    // Project variables outlive a rollback, unless it undoes their change.
    ...(request.isExact ? returned : withCurrentVariables(needs, returned)),
    ...(restored && { placement: withEngineLabel(current.placement, running, restored) }),
    ...(request.isExact && { count: target.count, placement: target.placement, isStopped: target.isStopped }),
    ports: fixedPorts(restored),
    generation: next,
    processGeneration: next,
    by,
    atMs: clock.wallMs(),
  })
  const runsAgain = deployment.job?.kind === 'once' && !deployment.isStopped && deployment.processGeneration === next
  const unused = unusedVolumes(needs, current, target)
  const preview = previewOf(needs, plan, request, {
    summary: `Roll back ${service} to ${named(target)}`,
    target,
    result: deployment,
    refusals: [...targetRefusals(needs, target, request.force ? [] : unused), ...copiesRefusals(current, target)],
    notes: [
      ...(request.force ? unused : []).map((volume) => `--force starts ${service} without the data of ${volume}`),
      ...keptSecrets(deployment, target, current, history),
      ...(deployment.isStopped ? [`${service} stays stopped until you start it`] : []),
      ...(runsAgain ? ['The one-off job runs again'] : []),
    ],
  })
  return { preview, outcome: { deployment } }
}

/** A rollback takes no file out of its volume, and turns no secret back into a plain variable. */
function withLastingChanges(
  { artifacts }: RollbackNeeds,
  earlier: Deployment,
  current: Deployment,
  history: readonly HistoryEntry[],
): Deployment {
  const later = history
    .filter(({ deployment, state }) => state === 'succeeded' && deployment.generation > earlier.generation)
    .map(({ deployment }) => deployment)
  const withSecrets = withLaterSecrets(
    earlier,
    [current, ...later],
    ({ artifact }) => artifacts.get(artifact)?.manifest,
  )
  return withCurrentKeptPaths(withSecrets, current)
}

interface Decision extends Pick<RollbackPreview, 'summary'>, Partial<Pick<RollbackPreview, 'refusals' | 'notes'>> {
  target: Deployment | undefined
  /** The deployment that is desired after the rollback. */
  result: Deployment
}

function previewOf(
  needs: RollbackNeeds,
  plan: ServicePlan,
  { rights }: RollbackRequest,
  { summary, target, result, refusals = [], notes = [] }: Decision,
): RollbackPreview {
  const current = deploymentOf(plan)
  const manifestOf = ({ artifact }: Deployment) => needs.artifacts.get(artifact)?.manifest
  const deleted = secretsOf(result)
    .filter((name) => needs.secrets.version(name) === undefined)
    .map((name) => ({
      code: 'P2P_DEPLOY_SECRET_UNKNOWN',
      message: `it would need the secret ${name}, which has been deleted. Run p2p secrets set ${name}, or choose another generation`,
    }))
  // A limited token is not told which secrets of other services exist.
  const denied = [
    ...limitRefusals(result, { rights, plan, manifestOf }),
    ...checkClusterSecrets(result, plan, needs.secrets.clusterUseOf).refusals,
  ].map(({ code, message }) => ({ code, message }))
  const from = manifestOf(current)
  const to = manifestOf(result)
  const changes = [...diffDeployments(current, result), ...(from && to ? diffManifests(from, to) : [])]
  return {
    service: plan.service,
    current: { generation: current.generation, version: current.version },
    ...(target && { target: { generation: target.generation, version: target.version } }),
    summary,
    changes,
    restored: restoredAccess(needs, current, result),
    notes,
    refusals: [refusals, denied, deleted].find((found) => found.length > 0) ?? [],
    fingerprint: hash('sha256', JSON.stringify([current.generation, summary, changes])),
  }
}

/** Only a deploy takes copies away, because its plan says what that costs. */
function copiesRefusals(current: Deployment, target: Deployment): Refusals {
  if (copiesOf(target) >= copiesOf(current)) return []
  const message = `${named(target)} has one copy, and ${current.service} now has ${copiesOf(current)}. Change its settings in the project's file, and deploy that`
  return [{ code: 'P2P_DEPLOY_REFUSED', message }]
}

/** Describes the volumes that an earlier generation would no longer mount. */
function unusedVolumes({ state, artifacts }: RollbackNeeds, current: Deployment, target: Deployment): string[] {
  if (!artifacts.get(target.artifact)) return []
  const described = (deployment: Deployment) => ({
    deployment,
    manifest: artifacts.get(deployment.artifact)?.manifest ?? {},
  })
  return abandonedVolumes(described(current), described(target), state.plans())
}

/** Returns why an earlier generation cannot run any more. */
function targetRefusals(
  { state, artifacts, reconciler, versionsKept }: RollbackNeeds,
  target: Deployment,
  unused: readonly string[],
): Refusals {
  const bundle = artifacts.get(target.artifact)
  if (!bundle && reconciler.holdersOf(target.artifact).length === 0) {
    const message = `the bundle for ${named(target)} of ${target.service} has been removed: the coordinator keeps only ${versionsKept} versions (service_versions_kept). Deploy that version again`
    return [{ code: 'P2P_DEPLOY_NO_EARLIER', message }]
  }
  const manifestOf = ({ artifact }: Deployment) => artifacts.get(artifact)?.manifest
  const context = { plans: state.plans(), manifestOf }
  const messages = [...(target.uses ? useRefusals(target, context) : []), ...brokenUses(target, context)]
  if (unused.length > 0) {
    messages.push(
      `${named(target)} would not use the data of ${unused.join(' or ')}. To roll back anyway, use p2p rollback --force; the data stays on the node`,
    )
  }
  return messages.map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message }))
}

/** Names the secrets whose new values survive the rollback, and how to undo such a change instead. */
function keptSecrets(
  result: Deployment,
  target: Deployment,
  current: Deployment,
  history: readonly HistoryEntry[],
): string[] {
  return secretsOf(result)
    .filter((name) => versionIn(result, name) === versionIn(current, name))
    .filter((name) => versionIn(result, name) !== versionIn(target, name))
    .map((name) => {
      const before = history.find(
        ({ deployment, state }) =>
          state === 'succeeded' &&
          isSameApartFromSecretValues(deployment, current) &&
          versionIn(deployment, name) < versionIn(current, name),
      )
      const undo =
        before &&
        `. To restore only its previous value instead, roll back to generation ${before.deployment.generation}`
      return `The secret ${name} keeps its current value${undo ?? ''}`
    })
}

function named({ generation, version }: Deployment): string {
  return `generation ${generation}${version === UNVERSIONED ? '' : ` (${version})`}`
}

function secretsOf({ secrets }: Pick<Deployment, 'secrets'>): string[] {
  return [...new Set(Object.values(secrets))]
}

/** A database or a bucket and its apps must agree on a password, so the rollback of one of them never brings an earlier one back. */
function withCurrentLogins({ state, secrets }: RollbackNeeds, earlier: Deployment): Deployment {
  const all = state.deployments()
  const logins = all.filter(({ database, bucket }) => database ?? bucket).flatMap(secretsOf)
  const current = secretsOf(earlier).flatMap((name) =>
    logins.includes(name)
      ? [[name, secrets.version(name, loginVersion(state, earlier.service, name)) ?? 0] as const]
      : [],
  )
  return current.length === 0
    ? earlier
    : { ...earlier, secretVersions: { ...earlier.secretVersions, ...Object.fromEntries(current) } }
}

/** Returns the earlier deployment, but with the current count and placement, because a rollback does not change those settings. */
export function rolledBackTo(
  earlier: Deployment,
  current: Deployment,
  secrets: Pick<SecretStore, 'version'>,
): Deployment {
  const { count, placement, isStopped, project } = current
  const secretVersions = secretsOfRollback(earlier, current, secrets)
  const isFormerValue = secretsOf(earlier).some((name) => secretVersions[name] !== (secrets.version(name) ?? 0))
  const reason = `rollback to ${named(earlier)}${isFormerValue ? ', with its original secrets' : ''}`
  return {
    ...earlier,
    ...(project !== undefined && { project }),
    count,
    placement,
    isStopped,
    secretVersions,
    reason,
  }
}

/**
 * Chooses the secret versions for a rollback. Rolling back code keeps the latest values, because an old value, such as a database password
 * that has since been rotated, would no longer work. If only the secrets have changed, the rollback restores their earlier values instead.
 */
function secretsOfRollback(
  earlier: Deployment,
  current: Deployment,
  secrets: Pick<SecretStore, 'version'>,
): Record<string, number> {
  const isOnlySecrets = isSameApartFromSecretValues(earlier, current)
  return {
    ...secretVersionsOf(earlier, secrets),
    ...(!isOnlySecrets && secretVersionsOf({ secrets: earlier.secrets }, secrets)),
  }
}

/** Returns the version of each secret that the deployment used. If that version is no longer stored, the latest version is returned instead. */
export function secretVersionsOf(
  { secretVersions = {}, ...used }: Pick<Deployment, 'secrets' | 'secretVersions' | 'inherited'>,
  secrets: Pick<SecretStore, 'version'>,
): Record<string, number> {
  const names = secretNamesOf(used)
  return Object.fromEntries(names.map((name) => [name, secrets.version(name, ownValue(secretVersions, name)) ?? 0]))
}
