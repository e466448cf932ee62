import { USE_PORTS } from '../../../base/services/container-ports.ts'
import { messageOf } from '../../../base/errors.ts'
import { type DoctorFinding, ok, problem, warning } from './finding.ts'

/** Connects to this machine from a short-lived container, as an app connects to its database. */
export async function checkFirewall(socketPath: string): Promise<DoctorFinding> {
  const check = 'Firewall'
  const { probeFirewall } = await import('../../../node/index.ts')
  try {
    const block = await probeFirewall(socketPath)
    return block ? problem(check, block.reason, block.rule) : ok(check, 'a container can connect to the node')
  } catch (error) {
    const remedy = `make sure that the engine's bridges may connect to the TCP ports ${USE_PORTS.first} to ${USE_PORTS.last}`
    return warning(check, `cannot tell whether containers can connect to the node: ${messageOf(error)}`, remedy)
  }
}
