import { seesOnlyProjects } from '../../../src/base/cluster/identity.ts'
import { hasRole } from '../api/session.ts'
import { useDeployments } from './use-deployments.ts'
import { useLive } from './use-live.ts'

/* These decide only what a page offers. The coordinator checks every request. */

type Target = { project?: string | undefined; service?: string | undefined }

/** Whether the user is an operator of a project or of a service's project, or without either, of the whole cluster. */
export function useMayOperate(of: Target = {}): boolean {
  const { me } = useLive().session
  const isOwn = useIsAmong(me.projects, of)
  return hasRole(me, 'operator') && (me.projects === undefined || isOwn)
}

/** Whether the user may change a host. A member needs to be an owner for a redirect, which they see only if it is in one of their projects. */
export function useMayChangeHost(host: Target & { redirect?: string | undefined } = {}): boolean {
  const { me } = useLive().session
  const mayOperate = useMayOperate(host)
  const owns = useOwns(host)
  if (host.redirect === undefined || me.projects === undefined) return mayOperate
  return host.project === undefined ? me.owns !== undefined : owns
}

/** Whether the user is an admin, or owns a project or a service's project. */
export function useOwns(of: Target = {}): boolean {
  const { me } = useLive().session
  return useIsAmong(me.owns, of) || hasRole(me, 'admin')
}

function useIsAmong(projects: readonly string[] | undefined, of: Target): boolean {
  const deployments = useDeployments(projects !== undefined).data
  const project =
    of.project ?? deployments?.find(({ deployment }) => deployment.service === of.service)?.deployment.project
  return projects?.some((own) => project === own || project?.startsWith(`${own}-preview-`)) ?? false
}

/** Whether the user may view what belongs to no project, such as certificates. */
export function useSeesCluster(): boolean {
  return !seesOnlyProjects(useLive().session.me)
}
