import { createSocket } from 'node:dgram'
import { createServer, isIPv6 } from 'node:net'
import { httpRequest } from '../../../platform/http-request.ts'
import { MTU_REMEDY, MTU_SYMPTOM } from '../../../base/net/mtu-advice.ts'
import { formatAddress, type NodeConfig } from '../../../config/index.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'

/** Maximum clock skew at which a node can still join. Join nonces are valid for one minute. */
const CLOCK_SKEW_MS_MAX = 60_000
const TIMEOUT_MS = 5_000

/**
 * Checks that the node can listen on its configured ports.
 * @param isLocked whether a process has the vault open. If so, and a node is listening on the port, we assume that the configuration belongs
 * to that node.
 */
export async function checkPorts(config: NodeConfig, isLocked: boolean): Promise<DoctorFinding[]> {
  const { port, bindAddress, dns } = config
  const findings = [await checkPort('Port', port, bindAddress, isLocked)]
  if (isLocked && port !== 0 && (await listenFailure(port, bindAddress)) === undefined) {
    const detail = `another process has ${config.storagePath} open, but no node responds on port ${port}`
    const remedy =
      'if that process is this node, check its log; otherwise stop the process, or give each node its own state_directory'
    findings.push(problem('Vault lock', detail, remedy))
  }
  if (config.role === 'worker')
    findings.push(await checkPort('Challenge port', config.challengePort, bindAddress, isLocked))
  if (dns && !isLocked) findings.push(await checkDnsPort(dns.port, dns.address))
  return findings
}

/** DNS needs the port for both TCP and UDP. */
async function checkDnsPort(port: number, host: string): Promise<DoctorFinding> {
  const address = formatAddress(host, port)
  const code = (await listenFailure(port, host)) ?? (await bindFailure(port, host))
  if (code === undefined) return ok('DNS port', `${address} is free`)
  const why = code === 'EADDRINUSE' ? 'is in use by another process' : `cannot be used (${code})`
  return problem('DNS port', `${address} ${why}`, 'change dns_port or dns_address; dns_port: 0 turns DNS off')
}

/** Like {@link listenFailure}, but for UDP. */
function bindFailure(port: number, address: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    socket.once('error', (error: NodeJS.ErrnoException) => socket.close(() => resolve(error.code ?? 'unknown')))
    socket.bind({ port, address, exclusive: true }, () => socket.close(() => resolve(undefined)))
  })
}

async function checkPort(check: string, port: number, host: string, isLocked: boolean): Promise<DoctorFinding> {
  const address = formatAddress(host, port)
  const code = await listenFailure(port, host)
  if (code === undefined) return ok(check, port === 0 ? 'assigned by the operating system' : `${address} is free`)
  if (code === 'EADDRNOTAVAIL')
    return problem(check, `${host} is not an address of this machine`, 'correct or remove bind_address')
  if (code === 'EACCES') return problem(check, `this user may not listen on ${address}`, 'use port 1024 or higher')
  if (code !== 'EADDRINUSE')
    return problem(check, `${address} cannot be used (${code})`, 'choose another port or bind_address')
  const local = host === '0.0.0.0' || host === '::' ? '127.0.0.1' : host
  const isNode = await respondsAsNode(formatAddress(local, port))
  if (isNode && isLocked) return ok(check, `a node is already running on ${address}`)
  const other = isNode ? 'another node' : 'another process'
  return problem(check, `${other} is listening on ${address}`, 'stop it, or choose another port')
}

/** @returns the system error code, or undefined if the port is available */
function listenFailure(port: number, host: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'unknown'))
    server.listen({ port, host, exclusive: true }, () => server.close(() => resolve(undefined)))
  })
}

interface HealthResponse {
  isNode: boolean
  /** The remote wall clock, with one-second precision. */
  dateMs: number | undefined
}

async function respondsAsNode(address: string): Promise<boolean> {
  return (await requestHealth(`https://${address}`).catch(() => undefined))?.isNode === true
}

/** Requests `/health` without verifying the certificate. The request therefore carries no secrets, and the response must not be trusted. */
async function requestHealth(url: string): Promise<HealthResponse> {
  const options = { bytesMax: 65_536, timeoutMs: TIMEOUT_MS, connect: { rejectUnauthorized: false } }
  const { headers, text } = await httpRequest(new URL('/health', url), options)

  const dateMs = Date.parse(headers.date ?? '')
  return { isNode: /"status":\s*"(healthy|degraded)"/.test(text), dateMs: Number.isNaN(dateMs) ? undefined : dateMs }
}

/** Checks that each coordinator responds and that its clock matches this machine's. */
export async function checkCoordinators(config: NodeConfig, wallMs: () => number): Promise<DoctorFinding[]> {
  const checked = await Promise.all(config.coordinatorAddresses.map((address) => checkCoordinator(address, wallMs)))
  const findings = checked.flat()
  const isReachable = findings.some(({ check, result }) => check === 'Coordinator' && result === 'ok')
  // A node needs only one of its coordinators.
  return findings.map((one) =>
    isReachable && one.check === 'Coordinator' && one.result === 'problem' ? { ...one, result: 'warning' } : one,
  )
}

async function checkCoordinator(address: string, wallMs: () => number): Promise<DoctorFinding[]> {
  let response: HealthResponse
  try {
    response = await requestHealth(`https://${address}`)
  } catch (error) {
    const reason = (error as NodeJS.ErrnoException).code ?? (error as Error).message
    if (reason === 'ETIMEDOUT') {
      const { losesLargePackets } = await import('../../../node/index.ts')
      if (await losesLargePackets(address)) return [problem('Coordinator', `${address}: ${MTU_SYMPTOM}`, MTU_REMEDY)]
    }
    return [
      problem(
        'Coordinator',
        `${address} is not responding (${reason})`,
        'start the coordinator, correct coordinator_addresses or open the port in the firewall',
      ),
    ]
  }
  if (!response.isNode)
    return [problem('Coordinator', `${address} responds but is not a P2P Core node`, 'correct coordinator_addresses')]
  return [ok('Coordinator', `${address} is reachable`), checkClock(address, response.dateMs, wallMs())]
}

function checkClock(address: string, dateMs: number | undefined, nowMs: number): DoctorFinding {
  if (dateMs === undefined) return skippedFinding('Clock', `${address} did not report its time`)
  const skewMs = nowMs - dateMs
  const text = `${Math.round(Math.abs(skewMs) / 1_000)} s ${skewMs > 0 ? 'ahead of' : 'behind'} ${address}`
  if (Math.abs(skewMs) > CLOCK_SKEW_MS_MAX)
    return problem('Clock', text, 'correct whichever clock is wrong, and enable NTP on both machines')
  return Math.abs(skewMs) > 5_000
    ? warning('Clock', text, 'enable NTP on both machines')
    : ok('Clock', 'in sync with the coordinator')
}
