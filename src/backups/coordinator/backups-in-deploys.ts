import { keepsFile } from '../../deploy/contract/project.ts'
import type { DeploymentFeature } from '../../deploy/coordinator/deployment-features.ts'
import type { ProjectFeature } from '../../deploy/coordinator/projects/project-features.ts'
import type { DefaultBackups } from './default-backups.ts'
import { unmountedDataWarnings } from './left-out.ts'
import { majorVersionProblem } from './major-upgrade.ts'
import { lostDirectories, type RecoveryNeeds, recoverySteps, withRecovery } from './plan-recovery.ts'
import { planSchedules } from './plan-schedules.ts'

/** Checks that a deployment keeps its data, and schedules the default backups. */
export function deploymentBackups(defaults: () => DefaultBackups): DeploymentFeature {
  return {
    dataProblem: ({ plan, deployment, artifactBefore, artifact }) =>
      majorVersionProblem(plan, deployment, artifactBefore, artifact),
    check: ({ deployment, artifact }) => ({ warnings: unmountedDataWarnings(deployment, artifact) }),
    notes: (deploy) => defaults().notes(deploy),
    beforeDeploy: (deploy) => defaults().schedule(deploy),
  }
}

/** Restores a project's lost data before its rollouts, and applies its backup settings. */
export function projectBackups(needs: RecoveryNeeds): ProjectFeature {
  const { state, backups } = needs
  return {
    plan(request) {
      if (keepsFile(request)) return { finish: () => ({}) }
      const lost = lostDirectories(needs, request)
      return {
        revise: (preview) => withRecovery(needs, preview, lost),
        finish: (plans) => ({
          ...planSchedules(request, plans, lost.length > 0 ? [] : state.plans(), backups),
          first: recoverySteps(needs, request, lost, plans),
        }),
      }
    },
    optionalSteps: ['schedule'],
  }
}
