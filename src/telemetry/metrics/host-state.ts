import type { HostStats } from '../contract/dashboard-schemas.ts'
import {
  crashProblem,
  type GatewayFacts,
  type HostFacts,
  isWorking,
  requestProblem,
} from './attention/routing-attention.ts'

export type HostState = Pick<HostStats, 'state' | 'trouble'>

/** Instance count of the service that a host routes to; undefined if no node reports the service. */
type ServiceCounts = { running: number } | undefined

/** Returns whether clients get a response from the host, and the first problem found. */
export function hostState(host: HostFacts, gateways: readonly GatewayFacts[], service: ServiceCounts): HostState {
  if (host.isPaused) return { state: 'paused' }
  const [first] = gateways
  if (!first) {
    return downState('gateway', 'No gateway is configured.', 'Add a gateway: p2p gateways add NODE')
  }
  if (!gateways.some(isWorking)) {
    const shown = gateways.find(({ isDrained }) => !isDrained) ?? first
    const text = `Gateway ${shown.nodeId} is not accepting requests: ${shown.isDrained ? 'it is drained' : shown.problem}.`
    return downState('gateway', text, `Run p2p why ${shown.nodeId}, or add another gateway: p2p gateways add NODE`)
  }
  if (host.service !== undefined && !service) {
    const remedy = `Deploy the service, or route the host to a different service: p2p hosts set ${host.host} --service NAME`
    return downState('instance', `No node is running ${host.service}.`, remedy)
  }
  if (service?.running === 0) {
    return downState(
      'instance',
      `No instance of ${host.service} is running.`,
      `Find the cause: p2p why ${host.service}`,
    )
  }
  const failing = requestProblem(host)
  if (failing) {
    const own = host.service === undefined ? '' : `. View the service's logs: p2p logs ${host.service}`
    const remedy = `View the requests: p2p logs --host ${host.host} --level WARNING${own}`
    return { state: failing.isMost ? 'down' : 'degraded', trouble: { what: 'requests', text: failing.text, remedy } }
  }
  const crash = gateways.map(crashProblem).find((each) => each !== undefined)
  if (crash) return { state: 'degraded', trouble: { what: 'crash', ...crash } }
  const { problem, isPublic = false } = host.certificate ?? {}
  if (problem !== undefined) {
    const text = isPublic ? `Certificate problem: ${problem}` : `No publicly trusted certificate yet: ${problem}`
    return { state: 'degraded', trouble: { what: 'certificate', text, remedy: `p2p hosts check ${host.host}` } }
  }
  return { state: 'well' }
}

function downState(what: NonNullable<HostState['trouble']>['what'], text: string, remedy: string): HostState {
  return { state: 'down', trouble: { what, text, remedy } }
}
