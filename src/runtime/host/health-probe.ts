import { connect } from 'node:net'
import { openPortsText } from '../../base/services/failure-cause.ts'
import { toHex } from '../../base/binary/bytes.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Call, formatMethodName } from '../../rpc/index.ts'
import type { HealthCheck } from '../../service/definition/manifest.ts'
import type { MethodCall } from '../../service/sdk/method.ts'
import { portOf } from '../drivers/placeholders.ts'
import type { ExecResult, ExecRequest, InstanceRun } from '../drivers/instance-run.ts'
import { exitText } from '../processes/exit-text.ts'
import { isListening, portsOf } from '../processes/listening-ports.ts'
import { checkGrpcHealth } from './grpc-probe.ts'
import { httpProbe } from './http-probe.ts'
import { closeGracefully, firstOf, LOCALHOST } from '../../platform/os/index.ts'

const TRACE_ID_BYTES = 16
const IDLE_SCRIPT_MS = 5 * 60_000

export interface ProbeNeeds {
  clock: Clock
  random: Random
  identity: NodeIdentity
  /** Returns the hostnames that are routed to the service. */
  hostnames: () => readonly string[]
  /** See `ServiceHost.setIdle`. */
  isIdle(): boolean
  /** Runs a program with the service's settings and permissions. */
  execCommand(request: ExecRequest): Promise<ExecResult>
}

/**
 * Runs one health check.
 * @throws if the instance is unhealthy or the signal is aborted
 */
export type HealthProbe = (signal: AbortSignal) => Promise<void>

/** @param service the name that callers use */
export function healthProbe(needs: ProbeNeeds, check: HealthCheck, service: string, run: InstanceRun): HealthProbe {
  const probe = probeOf(needs, check, service, run)
  const { container } = run
  if (!container || (check.kind !== 'http' && check.kind !== 'grpc' && check.kind !== 'tcp')) return probe
  return (signal) => container.requireListening(check.port).then(() => probe(signal))
}

function probeOf(needs: ProbeNeeds, check: HealthCheck, service: string, run: InstanceRun): HealthProbe {
  switch (check.kind) {
    case 'heartbeat':
      return (signal) => run.ping(signal)
    case 'method':
      return (signal) => probeMethod(needs, formatMethodName(service, check.method), check.timeoutMs, run, signal)
    case 'http':
      return withPortSeen(
        needs.clock,
        run,
        httpProbe(Number(portOf(run.ports, check.port)), check.path, needs.hostnames),
      )
    case 'grpc':
      return withPortSeen(needs.clock, run, (signal) =>
        checkGrpcHealth(Number(portOf(run.ports, check.port)), check.service, signal).catch((error: Error) => {
          throw firstOf(error)
        }),
      )
    case 'tcp':
      return withPortSeen(needs.clock, run, tcpProbe(Number(portOf(run.ports, check.port))))
    case 'script':
      return rarelyWhileIdle(needs, (signal) => runScript(needs, { ...check, ports: run.ports, signal }))
    case 'none':
      return async () => {}
  }
}

/** Lets a passed check stand while the service is idle. One that has failed is always repeated. */
function rarelyWhileIdle(needs: ProbeNeeds, probe: HealthProbe): HealthProbe {
  let passedMs = Number.NEGATIVE_INFINITY
  return async (signal) => {
    if (needs.isIdle() && needs.clock.nowMs() - passedMs < IDLE_SCRIPT_MS) return

    passedMs = Number.NEGATIVE_INFINITY
    await probe(signal)
    passedMs = needs.clock.nowMs()
  }
}

async function runScript(needs: ProbeNeeds, script: ExecRequest): Promise<void> {
  const { exit, tail } = await needs.execCommand(script)
  if (exit.code !== 0) throw new Error(`${script.command}: ${exitText(exit, tail, undefined)}`)
}

async function probeMethod(
  { clock, random, identity }: ProbeNeeds,
  method: string,
  timeoutMs: number,
  run: InstanceRun,
  signal: AbortSignal,
): Promise<void> {
  const { nodeId, role } = identity
  const call: Call = {
    caller: { kind: 'node', nodeId, role },
    traceId: toHex(random.bytes(TRACE_ID_BYTES)),
    deadlineMs: clock.nowMs() + timeoutMs,
    signal,
  }
  // The rest of a `MethodCall` is added in the process that runs the method.
  await new Promise((resolve, reject) => run.forward(method, {}, call as MethodCall, { resolve, reject }))
}

/**
 * Creates a TCP health check. Until the first success, each check connects to the port. After that, a check connects only if the kernel's
 * socket table does not list the port, because many programs log every connection.
 */
function tcpProbe(port: number): HealthProbe {
  let wasOpen = false
  return async (signal) => {
    if (wasOpen && (await isListening(port))) return
    try {
      await probeTcp(port, signal)
    } catch (error) {
      // A UDP-only program, such as a DNS server, accepts no connections.
      if (!(await isListening(port, 'udp'))) throw error
    }
    wasOpen = true
  }
}

/**
 * While a program refuses health check connections, the node looks up which ports the program listens on. This is the minimum interval between
 * those lookups.
 */
const PORT_SCAN_MS = 2_000

/**
 * Puts a refused connection in plain words, because every start begins with some. Adds the program's actual ports, because many programs ignore
 * the port in their manifest.
 */
function withPortSeen(clock: Clock, run: InstanceRun, probe: HealthProbe): HealthProbe {
  let hint = ''
  let earlierPorts: readonly number[] = []
  let lastCheckMs = Number.NEGATIVE_INFINITY
  return async (signal) => {
    try {
      await probe(signal)
    } catch (error) {
      const { code, port } = error as NodeJS.ErrnoException & { port?: number }
      if (code !== 'ECONNREFUSED') throw error
      if (run.pid !== undefined && !run.container && clock.nowMs() - lastCheckMs >= PORT_SCAN_MS) {
        lastCheckMs = clock.nowMs()
        const ports = await portsOf(run.pid)
        // A program that is starting may have opened its port between the refusal and the lookup.
        const hasJustOpened = port !== undefined && ports.includes(port) && !earlierPorts.includes(port)
        hint = hasJustOpened ? '' : listeningHint(port, ports)
        earlierPorts = ports
      }
      throw new Error(`nothing listens at 127.0.0.1:${port}${hint}`, { cause: error })
    }
  }
}

function listeningHint(requested: number | undefined, ports: readonly number[]): string {
  if (ports.length === 0) return ''
  if (requested !== undefined && ports.includes(requested))
    return ' (the program listens on a different address; bind it to 127.0.0.1)'

  const fixed = ports.length === 1 ? ports[0] : 'NUMBER'
  return ` (${openPortsText(ports)}; add "ports: { http: ${fixed} }", or make it listen on PORT or {port})`
}

function probeTcp(port: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const socket = connect({ ...LOCALHOST, port })
    // The signal applies only until the connection is open, because aborting later would reset it.
    const abort = (): void => void socket.destroy(new Error('aborted'))
    signal.addEventListener('abort', abort)
    socket.once('close', () => signal.removeEventListener('abort', abort))
    socket.once('connect', () => {
      signal.removeEventListener('abort', abort)
      closeGracefully(socket)
      resolve()
    })
    socket.once('error', (error) => reject(signal.aborted ? signal.reason : firstOf(error)))
  })
}
