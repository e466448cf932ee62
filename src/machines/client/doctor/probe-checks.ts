/* The checks that try what services depend on. Their results hold only for the user and the restrictions of this process. */
import { existsSync } from 'node:fs'
import { messageOf } from '../../../base/errors.ts'
import { USE_PORTS } from '../../../base/services/container-ports.ts'
import type { SignalProbe } from '../../../base/services/container-probe.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { overlaySupport, type SystemTools, systemTools } from '../../../runtime/index.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'
import { checkConfinement } from './machine-checks.ts'

const OVERLAY = 'Writable folders'
const FIREWALL = 'Firewall'
const SIGNALS = 'Container signals'

/** Tries a sandbox and, with a configuration, an overlay and a container. */
export async function runProbes(platform: NodeJS.Platform, config: NodeConfig | undefined): Promise<DoctorFinding[]> {
  const tools = await systemTools()
  const findings = checkConfinement(platform, tools)
  if (!config) return findings

  const { stateDirectory, containerEngineSocket: socket } = config
  if (platform === 'linux') findings.push(await checkOverlay(stateDirectory))
  if (socket !== undefined) findings.push(...checkSocketIsHidden(tools), ...(await checkContainer(socket)))
  return findings
}

async function checkOverlay(stateDirectory: string): Promise<DoctorFinding> {
  if (!existsSync(stateDirectory)) return skippedFinding(OVERLAY, 'not tried, because there is no state directory yet')

  try {
    const support = await overlaySupport(stateDirectory)
    if (support.tools) return ok(OVERLAY, 'an overlay lets programs write beside their code')

    const effect = 'programs cannot write beside their code, and services with "keep" do not start'
    return warning(OVERLAY, `${effect}. The node cannot mount an overlay: ${support.problem}`, support.remedy)
  } catch (error) {
    const detail = `cannot tell whether the node can mount an overlay: ${messageOf(error)}`
    return warning(OVERLAY, detail, `make sure that the node's user can write to ${stateDirectory}`)
  }
}

function checkSocketIsHidden({ bwrap, sandboxFailure }: SystemTools): DoctorFinding[] {
  if (bwrap !== undefined) return []

  const detail = "programs can use the engine's socket, which gives them root access"
  return [problem('Containers', detail, sandboxFailure?.remedy ?? 'install bubblewrap')]
}

/** Connects to this machine from a short-lived container, as an app connects to its database, and sends signals inside it. */
async function checkContainer(socketPath: string): Promise<DoctorFinding[]> {
  const { probeContainer } = await import('../../../node/index.ts')
  try {
    const { block, signals } = await probeContainer(socketPath)
    return [
      block ? problem(FIREWALL, block.reason, block.rule) : ok(FIREWALL, 'a container can connect to the node'),
      signalFinding(signals),
    ]
  } catch (error) {
    const remedy = `make sure that the engine's bridges may connect to the TCP ports ${USE_PORTS.first} to ${USE_PORTS.last}`
    return [
      warning(FIREWALL, `cannot tell whether containers can connect to the node: ${messageOf(error)}`, remedy),
      signalFinding({ state: 'unknown', reason: 'the test container did not run' }),
    ]
  }
}

function signalFinding(signals: SignalProbe): DoctorFinding {
  if (signals.state === 'delivered') return ok(SIGNALS, 'delivered, also after a switch of user')
  if (signals.state === 'denied') return problem(SIGNALS, signals.reason, signals.remedy)

  const detail = `cannot tell whether the processes of a container can signal each other: ${signals.reason}`
  return warning(SIGNALS, detail, 'check the container engine, and run p2p doctor again')
}
