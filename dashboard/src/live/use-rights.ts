import { seesOnlyProjects } from '../../../src/base/cluster/identity.ts'
import { hasRole } from '../api/session.ts'
import { useDeployments } from './use-deployments.ts'
import { useLive } from './use-live.ts'

/* These decide only what a page offers. The coordinator checks every request. */

/** Whether the user is an operator of a project or of a service's project, or without either, of the whole cluster. */
export function useMayOperate(of: { project?: string | undefined; service?: string | undefined } = {}): boolean {
  const { me } = useLive().session
  const deployments = useDeployments(me.projects !== undefined).data
  const project =
    of.project ?? deployments?.find(({ deployment }) => deployment.service === of.service)?.deployment.project
  const isOwn = me.projects?.some((own) => project === own || project?.startsWith(`${own}-preview-`)) ?? true
  return hasRole(me, 'operator') && isOwn
}

/** Whether the user may view what belongs to no project, such as certificates and tasks. */
export function useSeesCluster(): boolean {
  return !seesOnlyProjects(useLive().session.me)
}
