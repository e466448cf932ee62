import { isDeepStrictEqual } from 'node:util'
import { DeployError } from '../../../base/errors.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { ProjectRequest, RequestedService, RollbackChoice } from '../../contract/project.ts'
import { codeOf } from '../../plan/data-history.ts'
import { deploymentOf } from '../../plan/index.ts'
import { usedServices } from '../../plan/uses.ts'
import { withLaterSecrets } from '../../plan/secret-variables.ts'
import { isSameApartFromSecretValues } from '../next-deployment.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { plansOf } from './project-services.ts'
import type { Revision } from './project-store.ts'
import { keptVariablesAdvice, rollbackTarget } from './revisions.ts'
import { mayPrune } from '../../contract/rights.ts'
import { copiesOf } from '../undo/change-effects.ts'

/**
 * Turns an earlier revision into the request that deploys it, so that a rollback gets the checks, the rights and the steps of any deploy.
 * @throws {DeployError} P2P_DEPLOY_NO_EARLIER
 */
export function rollbackRequest(needs: ProjectNeeds, choice: RollbackChoice): ProjectRequest {
  const { state, records, secrets, artifacts } = needs
  const { revision: _number, ...caller } = choice
  const { project, rights } = caller
  const revisions = records.revisions(project)
  const target = chosenRevision(needs, choice)
  const later = revisions.filter(({ number }) => number > target.number)
  const specified = target.deployments.map((deployment) => withSecretsSince(needs, project, target.number, deployment))
  const hasNewSecrets = specified.some((deployment) => !target.deployments.includes(deployment))

  // A one-off job would run again, and a service that had already left the file need not return.
  const finished = specified.filter((each) => isOneOff(each) && !isOneOff(state.deployment(each.service)))
  const deployments = specified.flatMap((deployment) => {
    const current = state.deployment(deployment.service)
    if (target.unlisted.includes(deployment.service)) return current ?? []
    if (isOneOff(deployment)) return current && isOneOff(current) ? current : []
    return withoutDependencies(withCurrentCopies(deployment, current), finished)
  })

  // Tasks follow the file, not a revision, so the databases that have held them stay.
  const { places } = needs.scopes
  for (const { service, isShared } of places.planOf(project).taskDatabases ?? []) {
    const current = !isShared && places.holdsTasks(service) ? state.deployment(service) : undefined
    if (current && !deployments.some((each) => each.service === service)) deployments.push(current)
  }

  // A later one-off job stays unless it needs a service that leaves, so that the next deploy does not run it again.
  const stays = (service: string): boolean => deployments.some((each) => each.service === service)
  const own = plansOf(project, state.plans()).map((plan) => deploymentOf(plan))
  for (const job of own.filter((each) => isOneOff(each) && !stays(each.service))) {
    const needed = [...job.dependsOn.map(({ service }) => service), ...usedServices(job)]
    if (needed.every((service) => stays(service) || !own.some((each) => each.service === service)))
      deployments.push(job)
  }

  const lost = deployments.find(({ artifact }) => !artifacts.get(artifact))
  if (lost)
    throw noEarlier(
      project,
      `the bundle that ${lost.service} had in revision ${target.number} has been removed (see service_versions_kept). Deploy that commit again`,
    )
  const isUnchanged = (deployment: Deployment): boolean => {
    const current = state.deployment(deployment.service)
    return current !== undefined && isSameApartFromSecretValues(current, deployment)
  }
  // Earlier code gets the current secrets, because an old password may no longer work. Values return only if nothing else does.
  const isRestorable = (name: string): boolean =>
    later.some((revision) => ownValue(revision.secrets, name) === secrets.version(name))
  const restored = deployments.every(isUnchanged) ? Object.keys(target.secrets).filter(isRestorable) : []
  const pinnedOf = (deployment: Deployment): Record<string, number> => {
    const kept = isUnchanged(deployment) ? state.deployment(deployment.service)?.secretVersions : undefined
    const earlier = Object.entries(deployment.secretVersions ?? {}).filter(([name]) => restored.includes(name))
    const pinned = Object.entries({ ...kept, ...Object.fromEntries(earlier) })
    return Object.fromEntries(pinned.filter(([name, version]) => secrets.version(name, version) === version))
  }
  const definitionsOf = (deployment: Deployment): Revision['definitions'] =>
    target.deployments.some(({ artifact }) => artifact === deployment.artifact)
      ? target.definitions
      : (records.get(project).definitions ?? [])
  const wantedOf = (deployment: Deployment): RequestedService => {
    const { service } = deployment
    const current = state.deployment(service)
    const versions = later.flatMap((revision) => revision.deployments.filter((each) => each.service === service))
    // What p2p scale and p2p move have changed stays, unless a later deploy changed it too.
    const settled = <Key extends 'count' | 'placement'>(key: Key): Deployment[Key] =>
      current && versions.every((each) => isDeepStrictEqual(each[key], deployment[key]))
        ? current[key]
        : deployment[key]
    const listed = target.hosts.filter((route) => route.service === service)
    const returning = (current ? [] : (records.get(project).removedHosts ?? [])).filter(
      (each) => each.service === service && !target.hosts.some(({ host }) => host === each.host),
    )
    return {
      service,
      request: requestFor({ ...deployment, count: settled('count'), placement: settled('placement') }),
      hosts: [
        ...listed.map(({ host, login, sticky, stripPrefix, fileRules }) => ({
          host,
          login,
          ...(sticky !== undefined && { sticky }),
          ...(stripPrefix !== undefined && { stripPrefix }),
          ...fileRules,
        })),
        ...returning.map(({ host }) => ({ host })),
      ],
      definition: definitionsOf(deployment).find((each) => each.service === service)?.definition,
    }
  }
  // A deploy stops the predecessor of a renamed service, which is not the user's wish to keep it stopped.
  const replaced = revisions[0]?.unlisted.filter((service) => !target.unlisted.includes(service)) ?? []
  return {
    ...caller,
    kind: 'rollback',
    services: deployments.map(wantedOf),
    isComplete: true,
    prune: mayPrune(rights),
    file: target.file,
    source: target.source,
    // The record of its rehearsal has the plain values.
    rehearsed: hasNewSecrets ? undefined : target.rehearsed,
    reason: `rollback to revision ${target.number}`,
    rollback: {
      to: target.number,
      ownSecrets: Object.keys(target.secrets),
      services: Object.fromEntries(
        deployments.map((each) => [
          each.service,
          {
            secretVersions: pinnedOf(each),
            isStopped: state.deployment(each.service)?.isStopped === true && !replaced.includes(each.service),
          },
        ]),
      ),
    },
  }
}

function isOneOff(deployment: Deployment | undefined): boolean {
  return deployment?.job?.kind === 'once'
}

/** A service need not wait for a one-off job that has run, and has been removed since. */
function withoutDependencies(deployment: Deployment, finished: readonly Deployment[]): Deployment {
  const dependsOn = deployment.dependsOn.filter(({ service }) => !finished.some((job) => job.service === service))
  return dependsOn.length === deployment.dependsOn.length ? deployment : { ...deployment, dependsOn }
}

/** Gives a deployment the secrets that its variables have become since a revision. */
export function withSecretsSince(
  { state, records, artifacts }: ProjectNeeds,
  project: string,
  number: number,
  earlier: Deployment,
): Deployment {
  const plan = state.plan(earlier.service)
  const later = records
    .revisions(project)
    .filter((revision) => revision.number > number && revision.state === 'succeeded')
    .flatMap(({ deployments, replaced }) => [...deployments, ...(replaced?.deployment ? [replaced.deployment] : [])])
    .filter(({ service }) => service === earlier.service)

  const current = plan ? [deploymentOf(plan)] : []
  return withLaterSecrets(earlier, [...current, ...later], ({ artifact }) => artifacts.get(artifact)?.manifest)
}

/** Copies follow the cluster, not a revision. They are part of a server's bundle, so its other settings stay too. */
export function withCurrentCopies(earlier: Deployment, current: Deployment | undefined): Deployment {
  return current && copiesOf(current) !== copiesOf(earlier) ? current : earlier
}

function chosenRevision({ state, records }: ProjectNeeds, { project, revision: number }: RollbackChoice): Revision {
  const revisions = records.revisions(project)
  const list = `p2p history ${project}`
  if (number === undefined) {
    const target = rollbackTarget(revisions, plansOf(project, state.plans()))
    if (target) return target
    const fix =
      keptVariablesAdvice(project, revisions) ??
      `Deploy the version that you want, or choose a revision from ${list} and run: p2p rollback ${project} REVISION`
    const skipped = revisions.some((each) => each.trialFailure ?? each.siteFailure)
      ? ', except any that failed a trial'
      : ''
    throw noEarlier(project, `it has no successful revision before the one that is running${skipped}. ${fix}`)
  }
  const chosen = revisions.find((each) => each.number === number)
  if (!chosen) throw noEarlier(project, `it has no revision ${number}. List the revisions with: ${list}`)
  if (chosen.state === 'succeeded') return chosen
  throw noEarlier(
    project,
    `revision ${number} did not succeed. Choose another from ${list}, or deploy that commit again`,
  )
}

function noEarlier(project: string, reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_NO_EARLIER', `Cannot roll back ${project}: ${reason}`, { project })
}

/** Returns the complete request that results in a deployment. */
export function requestFor(deployment: Deployment): RequestedService['request'] {
  const { artifact, count, placement, update, growsBatches = false, healthyMs, deadlineMs, config, env } = deployment
  const { secrets, usesOverrides: uses, granted, dependsOn, reserve, release, releaseTimeoutMs, job } = deployment
  const volumes = Object.entries(deployment.volumes ?? {}).map(([local, { name }]) => [local, name] as const)
  return {
    artifact,
    code: codeOf(deployment),
    source: deployment.source,
    count,
    placement,
    update,
    growsBatches,
    healthyMs,
    deadlineMs,
    check: deployment.check,
    ...(deployment.keep && { keep: deployment.keep }),
    config,
    env,
    secrets,
    uses,
    granted,
    dependsOn,
    reserve,
    releaseTimeoutMs,
    job,
    ...(!release?.isFromManifest && { release: release?.command ?? null }),
    ...(!deployment.hasUnnamedVolumes && { volumes: Object.fromEntries(volumes) }),
  }
}
