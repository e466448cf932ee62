import { isWholeSite, type Manifest } from '../../service/index.ts'
import type { Deployment, DeployPlan, DeployRequest, ReleaseCommandDecision } from '../contract/deployment.ts'
import { isFromFile, settingTextOf } from '../contract/setting-text.ts'
import { commitText } from '../contract/source.ts'
import type { DataAge, ReleaseCommandEvent, ReplacementEvent } from '../plan/data-history.ts'
import { needsReleaseCommand, type ServicePlan } from '../plan/index.ts'
import type { DescribedDeployment } from './check-variables.ts'
import { isSameProcess } from './next-deployment.ts'
import { releaseCommandStopReason } from './shared-data.ts'

/** Returns the release command's settings after a request. A command that was set explicitly is kept, and overrides the one in the manifest. */
export function releaseCommandSettings(
  request: DeployRequest,
  base: Deployment | undefined,
  manifest: Manifest = {},
): Pick<Deployment, 'release' | 'releaseTimeoutMs'> {
  const releaseTimeoutMs = request.releaseTimeoutMs ?? base?.releaseTimeoutMs
  const timeout = releaseTimeoutMs === undefined ? {} : { releaseTimeoutMs }
  if (request.release === null) return timeout
  if (request.release !== undefined) return { release: { command: request.release }, ...timeout }
  const isRetained = request.artifact === undefined || (base?.release !== undefined && !base.release.isFromManifest)
  const command = manifest.release
  const release = isRetained
    ? base?.release
    : command === undefined
      ? undefined
      : { command, isFromManifest: true as const }
  return { ...(release && { release }), ...timeout }
}

/**
 * Decides whether a change runs the release command. A user who deploys code asks for its command. Any other change
 * only repeats the command that ran last, because a variable may have named another database.
 * @returns undefined if the service has no command, or nothing that concerns it changes
 */
export function decideReleaseCommand(
  request: DeployRequest,
  before: Deployment | undefined,
  next: Deployment,
  age: DataAge,
): ReleaseCommandDecision | undefined {
  if (!next.release) return undefined
  if (request.plannedRelease) return request.plannedRelease
  if (request.repeatsRelease) return { runs: true, reason: 'requested' }

  const isOtherCommand = before !== undefined && before.release?.command !== next.release.command
  const isChanged = !before || isOtherCommand || !isSameProcess(before, next)
  if (request.rollback) return isChanged ? { runs: false, reason: 'rollback' } : undefined

  const deploysCode = request.artifact !== undefined && request.code === undefined
  if (isOtherCommand || (deploysCode && before?.artifact !== next.artifact)) return { runs: true, reason: 'new-code' }
  if (deploysCode && age.kind === 'older') return { runs: true, reason: 'requested' }

  if (!isChanged) return undefined
  return age.kind === 'current' ? { runs: true, reason: 'repeat' } : { runs: false, reason: 'other-data' }
}

export function newerDataText({ service, commit, outcome }: ReleaseCommandEvent): string {
  const version = commit === undefined ? 'a later version' : `commit ${commitText({ commit })}`
  return `The data ${outcome === 'changed' ? 'was' : 'may have been'} migrated by ${version} of ${service}`
}

export function missingReleaseCommandText(
  deployment: Deployment,
  { directory, restoredToMs }: ReplacementEvent,
): string {
  const { service, project = service } = deployment
  const release = `the release command of ${service}. ${howToRun(deployment)}`
  if (restoredToMs === undefined) return `The data of ${directory} comes from elsewhere, and may need ${release}`

  return `The data of ${directory} is from before ${release}. If that command did the damage, return to the earlier code instead: p2p rollback ${project}`
}

function howToRun({ project, service }: Deployment): string {
  return project === undefined ? `To run it, deploy ${service} again` : `To run it: p2p migrate ${project}`
}

/** Says why a change that replaces a service's instances leaves out its release command. */
export function skippedReleaseCommandText(deployment: Deployment, age: DataAge): string {
  if (age.kind === 'older') return missingReleaseCommandText(deployment, age.cause)

  const { project, service } = deployment
  const cause = age.kind === 'newer' ? newerDataText(age.cause) : 'Other code may have migrated the data'
  const command = project === undefined ? `p2p exec ${service} -- COMMAND` : `p2p migrate ${project} --all`
  return `${cause}, so the release command does not run. To run it anyway: ${command}`
}

export function releaseCommandRefusals({ deployment, manifest }: DescribedDeployment): string[] {
  const { release, job } = deployment
  const without = isFromFile({ deployment, manifest }) ? '"release: false"' : '--no-release'
  if (!release) return []
  if (job) return [`a job cannot have a release command: run that command in the job, and deploy with ${without}`]
  if (isWholeSite(manifest)) return ['a static site cannot have a release command: build the site before you deploy it']
  return []
}

/** Describes what a deploy does with the release command. */
export function releaseCommandRemarks(
  request: DeployRequest,
  plan: ServicePlan | undefined,
  { deployment, manifest }: DescribedDeployment,
  { decision, age }: { decision: ReleaseCommandDecision | undefined; age: DataAge },
): Required<Pick<DeployPlan, 'notes' | 'warnings'>> {
  const { release, isStopped } = deployment
  if (request.rollback) {
    return {
      notes: decision ? ['The release command does not run, and what it has changed is not undone'] : [],
      warnings: [],
    }
  }
  if (!release) {
    const isSkipped = request.release === null && manifest.release !== undefined
    return {
      notes: isSkipped
        ? ['Skipping the release command in manifest.json or the Procfile until the folder is deployed again']
        : [],
      warnings:
        request.releaseTimeoutMs === undefined
          ? []
          : [
              `${settingTextOf({ deployment, manifest })('release-timeout')} has no effect: there is no release command`,
            ],
    }
  }
  if (!decision?.runs && !(plan && needsReleaseCommand(plan))) {
    if (decision) return { notes: [], warnings: [skippedReleaseCommandText(deployment, age)] }
    const notes =
      request.release === undefined ? [] : ['The release command does not run, because no instance is replaced']
    return { notes, warnings: [] }
  }
  const isRetained = request.release === undefined && !release.isFromManifest
  const overrides = manifest.release === undefined ? '' : ', overrides manifest.json'
  const source = isRetained ? ` (kept from an earlier deploy${overrides}; to remove it, use --no-release)` : ''
  const dataNodes = plan?.data?.map(({ nodeId }) => nodeId) ?? []
  const stopReason = releaseCommandStopReason({ deployment, manifest }, plan)
  const stopNote = `${deployment.service} stops before its release command runs, because ${stopReason}. Requests wait meanwhile`
  return {
    notes: [
      `The release command runs ${isStopped ? 'when the service is started' : 'first'}: ${release.command}${source}`,
      ...(stopReason === undefined ? [] : [stopNote]),
    ],
    warnings:
      dataNodes.length > 1
        ? [`The release command runs on one node only, but the service has separate data on ${dataNodes.join(', ')}`]
        : [],
  }
}
