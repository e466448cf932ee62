import { isDeepStrictEqual } from 'node:util'
import type { ArtifactDigest } from '../../../bundles/contract/artifact.ts'
import type { Deployment } from '../../contract/deployment.ts'
import { deploymentOf, diffDeployments, isKeptStopped, type ServicePlan } from '../../plan/index.ts'
import { isSameApartFromSecretValues } from '../next-deployment.ts'
import { goodVersions, type Revision, type StoredBuild } from './project-store.ts'
import { HOUR_MS } from '../../../base/time.ts'
import { clientRulesText } from '../../../base/net/client-rules.ts'

/* Pure questions about a project's revisions, which are always given newest first. */

export interface RunningRevision {
  revision: Revision
  /** The services that run something else, after a deploy that failed halfway or a change of one service. */
  differing: string[]
}

/**
 * Finds the revision that runs. If none matches exactly, that is the last successful one, however many services a failed
 * deploy has changed since. Scaling, stopping and rotating a secret do not count as differences.
 * @param plans the project's services
 */
export function runningRevision(
  revisions: readonly Revision[],
  plans: readonly ServicePlan[],
): RunningRevision | undefined {
  const running = new Map(plans.map((plan) => [plan.service, settledDeployment(plan)]))
  let best: RunningRevision | undefined
  for (const revision of revisions.toSorted((a, b) => Number(isGood(b)) - Number(isGood(a)))) {
    const wanted = new Map(revision.deployments.map((deployment) => [deployment.service, deployment]))
    const differs = (service: string): boolean => {
      const actual = running.get(service)
      const expected = wanted.get(service)
      if ((expected ?? actual)?.job?.kind === 'once' || (!actual && revision.unlisted.includes(service))) return false
      return actual && expected ? !isSameApartFromSecretValues(actual, expected) : actual !== expected
    }
    const differing = [...new Set([...wanted.keys(), ...running.keys()])].filter(differs).sort()
    const hasCommon = [...wanted.keys()].some((service) => running.get(service))
    if (!hasCommon) continue
    if (differing.length === 0) return { revision, differing }
    if (!best || (!isGood(best.revision) && differing.length < best.differing.length)) best = { revision, differing }
  }
  return best
}

/** Returns what a service runs, not counting a rollout that may still fail. */
export function settledDeployment(plan: ServicePlan): Deployment | undefined {
  const { rollout } = plan
  if (rollout.state !== 'running') return isKeptStopped(rollout) ? undefined : deploymentOf(plan)
  return rollout.from === undefined ? undefined : deploymentOf(plan, rollout.from)
}

/**
 * Whether a service was added to a working project by a change that failed. New variables and secrets leave it
 * stopped, because starting it would apply a part of that change.
 */
export function isRefusedAddition(revisions: readonly Revision[], plan: ServicePlan | undefined): boolean {
  const good = revisions.find(isGood)
  if (!good || !plan || !isKeptStopped(plan.rollout)) return false
  return good.unlisted.includes(plan.service) || !good.deployments.some(({ service }) => service === plan.service)
}

/** Whether it has changed only variables or secrets, which a rollback keeps. */
export function isValueChange({ kind }: Revision): boolean {
  return kind === 'variables' || kind === 'secrets'
}

function isGood({ state }: Revision): boolean {
  return state === 'succeeded'
}

/** If the last successful change was one of variables, whoever rolls back probably wants to undo that. */
export function keptVariablesAdvice(project: string, revisions: readonly Revision[]): string | undefined {
  const last = revisions.find(isGood)
  if (!last?.variables) return undefined
  const undo = last.replaced ? `"p2p undo ${project} ${last.number}", ` : ''
  return `A rollback does not undo the change of variables in revision ${last.number} (${last.reason}). To undo it, use ${undo}"p2p env set ${project} NAME=VALUE" or "p2p env unset ${project} NAME"`
}

/** Chooses the revision for a rollback without a number: the last one before what is running that has worked. */
export function rollbackTarget(revisions: readonly Revision[], plans: readonly ServicePlan[]): Revision | undefined {
  const numbered = (number: number | undefined): Revision | undefined =>
    revisions.find((each) => each.number === number)
  const good = revisions.find(isGood)
  if (!good) return undefined
  const running = runningRevision(revisions, plans)
  const failed = revisions.filter(
    (each) => !isGood(each) && each.basedOn === undefined && each.number > (good.basedOn ?? good.number),
  )
  const hasWorked = (each: Revision | undefined): boolean =>
    each !== undefined && isGood(each) && !hasFailed(each, revisions)

  const retried = numbered(failed[0]?.rollbackTo)
  if (hasWorked(retried)) return retried

  const isHalfDeployed = runningRevision([good], plans)?.differing.some((service) =>
    failed.some((revision) => leftBehindBy(revision, service, plans)),
  )
  const whole = [good, numbered(good.basedOn)].find(hasWorked)
  if (failed.length > 0 && isHalfDeployed !== false && whole) return whole

  const current = running?.differing.length === 0 && isGood(running.revision) ? running.revision : good
  // A second rollback goes further back, instead of returning to the revision that the first one withdrew.
  let origin = current.number
  for (
    let each: Revision | undefined = current;
    (each?.rollbackTo ?? each?.basedOn) !== undefined;
    each = numbered(origin)
  )
    origin = each?.rollbackTo ?? each?.basedOn ?? origin
  return revisions.find((each) => {
    const later = revisions.filter(({ number }) => number > each.number && number <= origin)
    return hasWorked(each) && each.number < origin && (!isSameRevision(each, current) || later.some(changesSecrets))
  })
}

/** Whether a revision has failed once it was deployed, or has the code of one that has. No rollback chooses it by itself. */
export function hasFailed(revision: Revision, revisions: readonly Revision[]): boolean {
  return (revision.trialFailure ?? revision.siteFailure) !== undefined || hasFailedCode(revision, revisions)
}

/** Whether a service's generation comes from a failed revision, and has been part of none that worked. */
export function isOfFailedRevision(deployment: Deployment, revisions: readonly Revision[]): boolean {
  const origin = revisions.find((each) => isGood(each) && each.atMs <= deployment.atMs)
  if (!origin || !hasFailed(origin, revisions)) return false

  const isSame = (each: Deployment): boolean =>
    each.service === deployment.service && isSameApartFromSecretValues(each, deployment)
  return !revisions.some((each) => isGood(each) && each.deployments.some(isSame) && !hasFailed(each, revisions))
}

/** Whether a revision's code has failed a trial: its own, or that of the revision from which it has the code. */
export function hasFailedCode(revision: Revision, revisions: readonly Revision[]): boolean {
  const { number, atMs, rollbackTo, basedOn, trialFailure, siteFailure } = revision
  // Every revision has its pages checked, so a failed page says nothing about later ones.
  if ((trialFailure || siteFailure?.isNew) && basedOn === undefined) return true

  // A variable may have been the fix, which is likely if the project then ran unchanged for a while.
  const next = revisions.findLast((each) => each.number > number)
  if (next && next.atMs - atMs > HOUR_MS) return false

  const origin = revisions.find((each) => each.number === (rollbackTo ?? basedOn))
  return origin ? hasFailedCode(origin, revisions) : keepsFailedService(revision, revisions)
}

/** Whether a service that failed an earlier trial has not changed since. A route is left out, as any service may fix it. */
function keepsFailedService({ number }: Revision, revisions: readonly Revision[]): boolean {
  const changedSince = new Set<string>()
  for (const { trialFailure, changedServices, basedOn } of revisions.filter(
    (each) => each.number <= number && isGood(each),
  )) {
    const service = basedOn === undefined && trialFailure?.host === undefined ? trialFailure?.service : undefined
    if (service !== undefined && changedServices.includes(service) && !changedSince.has(service)) return true
    for (const changed of changedServices) changedSince.add(changed)
  }
  return false
}

/** Whether a service is as a failed deploy has left it: changed, down, or pruned. */
function leftBehindBy(revision: Revision, service: string, plans: readonly ServicePlan[]): boolean {
  const plan = plans.find((each) => each.service === service)
  if (!plan) return revision.unlisted.includes(service)
  const actual = deploymentOf(plan)
  return revision.deployments.some((each) => each.service === service && isSameApartFromSecretValues(each, actual))
}

export function changesSecrets({ secrets }: Revision): boolean {
  return Object.values(secrets).some((version) => version !== null)
}

/** Whether two revisions specify the same, apart from the values of secrets. */
export function isSameRevision(a: Revision, b: Revision): boolean {
  const isSame = (one: Deployment): boolean => {
    const other = b.deployments.find(({ service }) => service === one.service)
    const { isStopped, secretVersions, inherited } = one
    return other !== undefined && diffDeployments(one, { ...other, isStopped, secretVersions, inherited }).length === 0
  }
  const hostsOf = ({ hosts }: Revision): Set<string> =>
    new Set(
      hosts.map(({ host, service, login, sticky, stripPrefix, fileRules }) =>
        JSON.stringify([host, service, login ?? null, sticky ?? null, stripPrefix ?? null, clientRulesText(fileRules)]),
      ),
    )
  return (
    a.deployments.length === b.deployments.length &&
    a.deployments.every(isSame) &&
    isDeepStrictEqual(hostsOf(a), hostsOf(b))
  )
}

/** Returns the bundles of the newest successful revisions. A pruned service has no history of its own that would keep them. */
export function bundlesOf(revisions: readonly Revision[], count: number): ArtifactDigest[] {
  const kept = goodVersions(revisions).slice(0, count)
  return kept.flatMap(({ deployments }) => deployments.map(({ artifact }) => artifact))
}

/** Returns the latest build that has resulted in a bundle. */
export function buildOfBundle(revisions: readonly Revision[], bundle: ArtifactDigest): StoredBuild | undefined {
  return revisions.flatMap(({ builds = [] }) => builds).find(({ artifact }) => artifact === bundle)
}
