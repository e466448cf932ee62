import type { ApiDeployPlan } from '../../api/types.ts'
import { findDeployment } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'

/** A coordinator before 3.5 does not say that scaling a service with data needs confirmation. */
export async function scalingConfirmations(
  session: Session,
  { service, changes }: ApiDeployPlan,
): Promise<NonNullable<ApiDeployPlan['confirmations']>> {
  if (!changes.some(({ path, from, to }) => path === 'count' && from !== undefined && to !== '0')) return []
  const found = await findDeployment(session, service)
  if (!found?.data || found.group) return []
  const message = `${service} has data on ${found.data.node_ids.join(', ')}. Instances on other nodes start without that data, and removed instances leave their data behind`
  return [{ code: 'SPLITS_DATA', message }]
}
