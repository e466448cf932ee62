import type { ApiCallOptions, ApiOperation, ApiRollout } from '../../api/types.ts'
import type { Session } from '../../client/session/connect.ts'

type HostRequest = NonNullable<ApiCallOptions<'PUT /api/hosts'>['body']>

/**
 * Routes the hosts of a service after its rollout, as a coordinator of 3.5 does by itself.
 * @param failed after a failed first deploy, only the hosts that nothing serves are routed. After any other failure, none is
 */
export async function routeEach(
  session: Session,
  requests: readonly HostRequest[],
  failed: ApiRollout | undefined,
): Promise<Pick<ApiOperation, 'state' | 'message' | 'steps'>> {
  const hosts = failed ? (await session.call('GET /api/hosts')).hosts : []
  const hostname = (name: string): string => name.toLowerCase().replace(/\/.*/, '')
  const isServed = (name: string): boolean =>
    hosts.some(({ host }) => [hostname(name), hostname(name).replace(/^[^.]+/, '*')].includes(hostname(host)))
  const steps: ApiOperation['steps'] = []
  for (const body of requests) {
    if (hosts.some(({ host, service }) => host === body.host.toLowerCase() && service === body.service)) continue
    const isRouted = !failed || (failed.from_version === undefined && !isServed(body.host))
    const { host } = isRouted ? await session.call('PUT /api/hosts', { body }) : body
    steps.push({ title: host, host, state: isRouted ? 'succeeded' : 'skipped' })
  }
  return { state: 'succeeded', steps }
}
