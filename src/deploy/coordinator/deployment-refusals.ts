import { isServiceName } from '../../base/services/service-name.ts'
import type { ErrorCode } from '../../base/errors.ts'
import { missingGrants, missingPrivileges, NO_PERMISSIONS } from '../../bundles/index.ts'
import type { Deployment, DeployPlan } from '../contract/deployment.ts'
import { isFromFile } from '../contract/setting-text.ts'
import type { ServicePlan } from '../plan/index.ts'
import { type DescribedDeployment, variableRefusals } from './check-variables.ts'
import { engineRefusals } from './container-checks.ts'
import { limitRefusals } from './limited-deploy.ts'
import { releaseCommandRefusals } from './release-command.ts'
import { outdatedRefusals } from './required-features.ts'
import { singletonRefusal } from './singleton-refusal.ts'
import { useRefusals } from './use-checks.ts'
import { volumeRefusals } from './volume-checks.ts'
import type { Remarks } from './deployment-features.ts'
import type { Compatibility, Findings, PreparationInput, RequestedChange } from './preparation.ts'
import { changesOnlyVariables } from './requested-deployment.ts'
import { withoutTaskCount } from '../plan/compatibility/task-verdict.ts'
import { keepRefusals } from '../plan/kept-paths.ts'

type Refusal = DeployPlan['refusals'][number]

/** Maximum size of a deployment's configuration, which is included in the plan of every node that runs it. */
const CONFIG_BYTES_MAX = 64 * 1_024
/** The callers of a method go back with the service that loses it. */
const EXPECTED_IN_ROLLBACK = ['VERSION_BACKWARDS', 'INCOMPATIBLE']

/** Lists every reason to refuse a deploy, in the order in which users see them. */
export function collectRefusals(input: PreparationInput, change: RequestedChange, findings: Findings): Refusal[] {
  const { request, nodes } = input
  const { plan, before, next } = change
  const { deployment } = next
  const { planned, group, compatibility, featureRemarks, clusterSecrets } = findings
  const dataLocation = group.place ? { data: [group.place] } : plan

  const refusals = [
    ...singletonRefusals(deployment),
    ...rightsRefusals(input, change),
    ...ownerRefusals(input, before?.deployment),
    ...clusterSecrets.refusals,
    ...ownRefusals(input, deployment),
    ...configRefusals(input, deployment),
    ...invalidSettingRefusals(input, next, featureRemarks),
    ...group.refusals,
    ...featureRemarks.flatMap((remarks) => remarks.refusals ?? []),
    ...dataRefusals(deployment, compatibility),
    ...outdatedRefusals(deployment, dataLocation, nodes),
  ]
  if (!request.force) refusals.push(...breakingChangeRefusals(compatibility), ...busyRefusal(plan))

  const ignoredCodes = request.rollback ? EXPECTED_IN_ROLLBACK : []
  refusals.push(...planned.refusals.filter(({ code }) => !ignoredCodes.includes(code)))

  return request.approved ? refusalsOfPush(refusals, request.approved) : refusals
}

function singletonRefusals(deployment: Deployment): Refusal[] {
  const message = singletonRefusal(deployment)
  return message === undefined ? [] : [{ code: 'P2P_DEPLOY_INVALID', message }]
}

/** Refuses what exceeds the rights of the request. A missing bundle has its own refusal. */
function rightsRefusals(
  { request, artifact, manifestOf }: PreparationInput,
  { plan, next }: RequestedChange,
): readonly Refusal[] {
  if (!artifact) return []

  const { rights, preview, approved } = request
  return limitRefusals(next.deployment, { rights, preview, isPush: approved !== undefined, plan, manifestOf })
}

function invalidSettingRefusals(
  input: PreparationInput,
  next: DescribedDeployment,
  featureRemarks: readonly Remarks[],
): Refusal[] {
  const { request, artifact } = input
  const messages = [
    ...variableRefusals(request, next),
    ...releaseCommandRefusals(next),
    ...keepRefusals(next.deployment, input.artifact?.manifest ?? {}),
    ...volumeRefusals(request, next, input),
    ...useRefusals(next.deployment, input),
    ...engineRefusals(request.placement, artifact),
    ...featureRemarks.flatMap((remarks) => remarks.invalid ?? []),
  ]
  return messages.map((message) => ({ code: 'P2P_DEPLOY_INVALID', message }))
}

function dataRefusals({ database }: Deployment, { dataRefusal }: Compatibility): Refusal[] {
  if (dataRefusal === undefined) return []

  const refusal: Refusal = { code: 'INCOMPATIBLE', message: dataRefusal }
  if (database) refusal.key = 'database'
  return [refusal]
}

function breakingChangeRefusals({ breakingChanges }: Compatibility): Refusal[] {
  return breakingChanges.map((message) => ({ code: 'INCOMPATIBLE', message: `${message}, or use --force` }))
}

/** A push may lower the version, as a revert does. Where a refusal offers `--force` for a breaking change, an approval takes its place. */
function refusalsOfPush(refusals: readonly Refusal[], approved: readonly string[]): Refusal[] {
  const messages = approved.map(withoutTaskCount)
  return refusals
    .filter(({ code, message }) => code !== 'VERSION_BACKWARDS' && !messages.includes(withoutTaskCount(message)))
    .map((each) =>
      each.code === 'INCOMPATIBLE' && each.message.endsWith('--force') ? { ...each, approver: 'member' } : each,
    )
}

/** A service has at most one owner, and only a deploy of that project may replace its code. */
function ownerRefusals({ request }: PreparationInput, base: Deployment | undefined): Refusal[] {
  if (base?.project === undefined || request.project === base.project) return []
  const isSameCode = request.artifact === undefined || request.artifact === base.artifact
  if (request.project === undefined && isSameCode) return []
  const message = `${base.service} belongs to the project ${base.project}: deploy that project to change it, or choose another name`
  return [{ code: 'P2P_DEPLOY_REFUSED', message, key: 'name' }]
}

/** Returns the refusals that `force` cannot override. */
function ownRefusals(
  { request, artifact: facts, secretVersion, isReserved }: PreparationInput,
  { service, artifact, secrets, granted, config, job }: Deployment,
): Refusal[] {
  const found: Refusal[] = []
  const refuse = (code: ErrorCode, message: string): void => void found.push({ code, message })
  if (!isServiceName(service)) refuse('P2P_DEPLOY_INVALID', `"${service}" is not a valid service name`)
  if (isReserved(service))
    refuse('P2P_DEPLOY_INVALID', `the name ${service} is reserved for a built-in service: choose another name`)
  if (artifact === '') refuse('P2P_DEPLOY_INVALID', `${service} has never been deployed: specify a bundle`)
  else if (!facts) refuse('P2P_DEPLOY_ARTIFACT_UNKNOWN', `bundle ${artifact} not found: upload it first`)
  else if (facts.service !== service) {
    refuse('P2P_DEPLOY_INVALID', `the bundle contains service ${facts.service}, not ${service}`)
  }
  if (facts?.kind === 'program') {
    refuse('P2P_DEPLOY_INVALID', 'the bundle contains a P2P Core release, not a service: use p2p upgrade')
  }
  if (job?.kind === 'once' && changesOnlyVariables(request)) {
    refuse('P2P_DEPLOY_INVALID', 'a change would run this one-off job again: to do that, use p2p deploy with --env')
  }
  for (const name of new Set(Object.values(secrets))) {
    if (secretVersion(name) !== undefined) continue
    const message = `secret ${name} is not set: run p2p secrets set ${name}`
    found.push({ code: 'P2P_DEPLOY_SECRET_UNKNOWN', message, ...(request.approved && { secret: name }) })
  }
  const requested = facts?.manifest.permissions ?? NO_PERMISSIONS
  const missing = missingGrants(requested, granted)
  if (missing.length > 0) {
    const grant = missingGrants(requested, NO_PERMISSIONS)
    const who = missingPrivileges(requested, granted).length > 0 ? 'as an admin, ' : ''
    const problem = `${facts?.manifest.container?.compose ? 'it' : 'its manifest'} requires permissions that are not granted (${missing.join(', ')})`
    found.push({
      code: 'P2P_DEPLOY_REFUSED',
      message: `${problem}: ${who}use --grant ${grant.join(',')}`,
      problem,
      grant,
    })
  }
  if (JSON.stringify(config).length > CONFIG_BYTES_MAX) {
    refuse(
      'P2P_DEPLOY_INVALID',
      `its configuration is larger than ${CONFIG_BYTES_MAX} bytes: move large values into files in the bundle`,
    )
  }
  return found
}

/** Returns a refusal for each configuration value that violates the service's schema. Each refusal says where to correct the value. */
function configRefusals({ contracts, artifact }: PreparationInput, deployment: Deployment): Refusal[] {
  const { config } = deployment
  return (contracts.after?.configIssues ?? []).map(({ key, message }) => {
    const [, name = ''] = /^config\.([^.[]+)/.exec(key) ?? []
    const remedy = isFromFile({ deployment })
      ? 'set it under "config"'
      : Object.hasOwn(config, name)
        ? 'correct it in the --config file'
        : Object.hasOwn(artifact?.manifest.config ?? {}, name)
          ? 'correct it under "config" in manifest.json'
          : 'set it with --config, or under "config" in manifest.json'
    return { code: 'P2P_DEPLOY_INVALID', message: `${key}: ${message}; ${remedy}`, key }
  })
}

function busyRefusal(plan: ServicePlan | undefined): Refusal[] {
  if (plan?.rollout.state !== 'running') return []
  const message = `generation ${plan.rollout.to} of ${plan.service} is still rolling out: wait for it to finish, or use --force to replace it`
  return [{ code: 'P2P_DEPLOY_BUSY', message }]
}
