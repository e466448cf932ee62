import { isWholeSite, type Manifest } from '../../service/index.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../contract/deployment.ts'
import { isFromFile, settingTextOf } from '../contract/setting-text.ts'
import { deploymentOf, needsRelease, type ServicePlan } from '../plan/index.ts'
import type { DescribedDeployment } from './check-variables.ts'
import { isSameProcess } from './next-deployment.ts'

/** Returns the release settings after a request. A command that was set explicitly is kept, and overrides the one in the manifest. */
export function releaseSettings(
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

/** Whether a deploy starts a new run of its release command. It does if it replaces the instances or changes the command. */
export function startsRelease(plan: ServicePlan | undefined, next: Deployment): boolean {
  const base = plan && deploymentOf(plan)
  return !base || !isSameProcess(base, next) || base.release?.command !== next.release?.command
}

export function releaseRefusals({ deployment, manifest }: DescribedDeployment): string[] {
  const { release, job } = deployment
  const without = isFromFile({ deployment, manifest }) ? '"release: false"' : '--no-release'
  if (!release) return []
  if (job) return [`a job cannot have a release command: run that command in the job, and deploy with ${without}`]
  if (isWholeSite(manifest)) return ['a static site cannot have a release command: build the site before you deploy it']
  return []
}

/** Describes what a deploy does with the release command. */
export function releaseRemarks(
  request: DeployRequest,
  plan: ServicePlan | undefined,
  { deployment, manifest }: DescribedDeployment,
): Required<Pick<DeployPlan, 'notes' | 'warnings'>> {
  const { release, isStopped } = deployment
  if (request.rollback) {
    const isSkipped = release !== undefined && startsRelease(plan, deployment)
    return {
      notes: isSkipped ? ['The release command does not run, and what it has changed is not undone'] : [],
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
  if (!startsRelease(plan, deployment) && !(plan && needsRelease(plan))) {
    const notes =
      request.release === undefined ? [] : ['The release command does not run, because no instance is replaced']
    return { notes, warnings: [] }
  }
  const isRetained = request.release === undefined && !release.isFromManifest
  const overrides = manifest.release === undefined ? '' : ', overrides manifest.json'
  const source = isRetained ? ` (kept from an earlier deploy${overrides}; to remove it, use --no-release)` : ''
  const dataNodes = plan?.data?.map(({ nodeId }) => nodeId) ?? []
  return {
    notes: [
      `The release command runs ${isStopped ? 'when the service is started' : 'first'}: ${release.command}${source}`,
    ],
    warnings:
      dataNodes.length > 1
        ? [`The release command runs on one node only, but the service has separate data on ${dataNodes.join(', ')}`]
        : [],
  }
}
