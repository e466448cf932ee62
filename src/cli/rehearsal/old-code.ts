/* A revision records the request that its rehearsal ran, and the next rehearsal starts by sending that again. See docs/adr/0105-rehearsed-deploys.md. */
import type { ApiProjectRequest } from '../../api/types.ts'
import { deploymentsFor } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import { REHEARSED_CHARACTERS_MAX } from '../../deploy/contract/project-schemas.ts'
import type { WantedService } from '../../project-file/project/project.ts'

type OldCode = Pick<ApiProjectRequest, 'services' | 'tasks'>

/** Returns a request that has been deployed, in a form that needs no build. */
export async function withBundles(
  session: Session,
  project: string,
  body: ApiProjectRequest,
): Promise<ApiProjectRequest> {
  const { deployments } = await deploymentsFor(session, project)
  const services = body.services.flatMap(({ build: _build, ...wanted }) => {
    // Previews leave out scheduled jobs.
    const deployed = deployments.find(({ deployment }) => deployment.service === wanted.service)?.deployment
    return deployed ? { ...wanted, request: { ...wanted.request, artifact: deployed.artifact } } : []
  })
  return { ...body, services }
}

/** @returns undefined if it is too large to record */
export function rehearsedOf({ services, tasks }: ApiProjectRequest): ApiProjectRequest['rehearsed'] {
  const request = JSON.stringify({ services, tasks } satisfies OldCode)
  const bundles = services.flatMap((wanted) => wanted.request.artifact ?? [])
  return request.length > REHEARSED_CHARACTERS_MAX ? undefined : { request, bundles }
}

/** The coordinator checks the result like any request. It must not build, because an agent may have written it. */
export function parseRehearsed(request: string): OldCode {
  const { services, tasks } = JSON.parse(request) as OldCode
  return { services: services.map(({ build: _build, ...wanted }) => wanted), tasks }
}

/** Returns to the old apps as a rollback would: without their release commands, and with the new databases and jobs. */
export function withOldCode(change: ApiProjectRequest, old: OldCode): ApiProjectRequest {
  const restored = old.services.map((wanted) => {
    const isApp = !isServer(wanted) && !wanted.request.job
    if (isApp) return { ...wanted, request: { ...wanted.request, release: null } }
    return change.services.find(({ service }) => service === wanted.service) ?? wanted
  })
  const isOld = ({ service }: WantedService): boolean => old.services.some((wanted) => wanted.service === service)
  const added = change.services.filter((wanted) => isServer(wanted) && !isOld(wanted))
  return { ...change, services: [...restored, ...added], force: true }
}

export function hasData({ services }: ApiProjectRequest): boolean {
  return services.some((wanted) => isServer(wanted) || Object.keys(wanted.request.volumes ?? {}).length > 0)
}

export function isServer({ definition = '{}' }: WantedService): boolean {
  const { database, bucket } = JSON.parse(definition) as Record<string, unknown>
  return (database ?? bucket) !== undefined
}
