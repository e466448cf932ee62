import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener, request, type Server } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import type { TlsMaterial } from '../../../src/base/secrets/credentials.ts'
import type { NodeRole } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { type Member, type MemberEvent, type Membership, NODE_FEATURES } from '../../../src/base/cluster/member.ts'
import type { GatewayPlan, Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { StoredGatewayAdmin, type GatewayAdminNeeds } from '../../../src/gateway/coordinator/index.ts'
import { GatewayAgent, TunnelServer, GatewayProcess, OpenTunnels } from '../../../src/gateway/index.ts'
import { createRecordSigner, createRecordVerifier } from '../../../src/network/index.ts'
import { gatewayAuthority } from '../../../src/node/gateway/gateway-control.ts'
import { createHostProbes } from '../../../src/node/gateway/host-probes.ts'
import { gatewayLaunchCommand } from '../../../src/platform/release-files.ts'
import { CertificateAuthority } from '../../../src/pki/coordinator/index.ts'
import { createCsr, generateNodeKey } from '../../../src/pki/x509/csr.ts'
import { systemClock as clock, systemFiles, systemRandom as random } from '../../../src/platform/index.ts'
import { connectLocally } from '../../../src/platform/os/index.ts'
import type { ServiceState } from '../../../src/runtime/index.ts'
import type { Caller } from '../../../src/service/index.ts'
import { createRecovery } from '../../../src/storage/index.ts'
import { Transport } from '../../../src/transport/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { TestLog } from '../../unit/transport/nodes.ts'
import { type Cleanup, eventually, freePort } from './node-process.ts'

export type TestGateway = Awaited<ReturnType<typeof startTestGateway>>

const { signal } = new AbortController()
const IS_TUNNELLED = process.env['P2P_TEST_TUNNELLED'] !== undefined

export interface Answer {
  status: number
  headers: IncomingMessage['headers']
  body: string
}

/**
 * Starts the whole request path on one node: the coordinator's gateway management, the gateway process, tunnels over mutual TLS, and backends.
 * A backend is either a function in the test or a server already listening on a port.
 */
export async function startTestGateway(
  t: Cleanup,
  programs: Record<string, RequestListener | number>,
  options: Partial<Pick<GatewayAdminNeeds, 'publicAuthority' | 'probes' | 'secrets' | 'isPreview'>> & {
    isBehindNat?: boolean
    isOffline?: boolean
    /** Whether the backends are reached through the node, like those on another machine. */
    isTunnelled?: boolean
  } = {},
) {
  const store = new MemoryStore()
  const log = new TestLog()
  const ca = new CertificateAuthority({ store, clock, random, log: silentLogger })
  await ca.start(signal)
  const { cluster } = ca

  const certify = async (nodeId: string, role: NodeRole): Promise<TlsMaterial> => {
    const key = await generateNodeKey()
    const csr = await ca.readCsr(createCsr(key, nodeId))
    const issued = await ca.issue({ csr, identity: { nodeId, role }, dnsNames: [], ipAddresses: [] })
    return { ...issued, keyPem: key.export({ type: 'pkcs8', format: 'pem' }) as string }
  }
  const material = await certify('edge-1', 'coordinator')
  const credentials = { current: () => material, onChange: () => () => {} }
  const { revocations } = ca

  const transport = new Transport(
    { clock, log: silentLogger, credentials, revocations },
    { bindAddress: '127.0.0.1', port: 0, cluster },
  )
  await transport.start(signal)
  const address = `127.0.0.1:${transport.address().port}`

  const servers: Server[] = []
  const ports = new Map<string, number>()
  for (const [name, program] of Object.entries(programs)) {
    if (typeof program === 'number') {
      ports.set(name, program)
      continue
    }
    const server = createServer(program).listen(0, '127.0.0.1')
    await once(server, 'listening')
    servers.push(server)
    ports.set(name, (server.address() as AddressInfo).port)
  }
  const states = (): ServiceState[] =>
    [...ports].map(([name, port]) => {
      const instances = [{ id: `${name}#1`, state: 'running', health: 'healthy', isWeb: true, ports: { http: port } }]
      return { name, instances } as unknown as ServiceState
    })
  const relayed = { count: 0 }
  const openWeb = (id: string, output?: Writable): Promise<Socket> => {
    relayed.count++
    return connectLocally(ports.get(id.slice(0, -2)) as number, output)
  }

  const listeners = new Set<(event: MemberEvent) => void>()
  const features = Object.keys(NODE_FEATURES)
  const member = (): Member =>
    ({
      status: 'alive',
      record: {
        nodeId: 'edge-1',
        role: 'coordinator',
        features,
        // A closed port simulates an unreachable node.
        addresses: options.isOffline ? [] : [options.isBehindNat ? '127.0.0.1:1' : address],
        services: [...ports.keys()].map((name) => ({ name, health: 'healthy' })),
      },
    }) as unknown as Member
  const membership: Membership = {
    self: member,
    members: () => [member()],
    get: (nodeId) => (nodeId === 'edge-1' ? member() : undefined),
    onChange(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  }

  const open = new OpenTunnels()
  const blocked = new Set<string>()
  const { isTunnelled = IS_TUNNELLED } = options
  const webPortOf = (id: string): number | undefined => (isTunnelled ? undefined : ports.get(id.slice(0, -2)))
  const services = {
    stateOf: (service: string) => states().find(({ name }) => name === service),
    openWeb,
    webPortOf,
    reportSilence: async () => {},
    servedPathsOf: () => [],
    openFiles: openWeb,
    isBlocked: (name: string) => blocked.has(name),
  }
  const verifier = createRecordVerifier({ credentials, revocations, clock })
  const tunnels = new TunnelServer(
    { transport, services, verifier, open, trust: { credentials, revocations }, clock, log },
    { cluster, nodeId: 'edge-1' },
  )
  const identity = { cluster, nodeId: 'edge-1', role: 'coordinator' } as const
  const process = new GatewayProcess({ clock, random, log }, gatewayLaunchCommand())
  const recovery = createRecovery({ store, clock, log })
  const paths = { stream: () => Promise.reject(new Error('The node has no channels')) }
  const outdatedPlanPath = join(temporaryDirectory(t, 'p2p-gateway-'), 'gateway-plan-outdated')
  const agentStorage = { store: new MemoryStore(), files: systemFiles, outdatedPlanPath }
  const agent = new GatewayAgent(
    { ...agentStorage, clock, recovery, log, membership, revocations, process, tunnels, transport, paths },
    { identity, softwareVersion: '0.0.0' },
  )
  process.onQuestion((_method, params, nodeId) => {
    const dial = agent.service.methods.dial_gateway as unknown as { handler(...args: unknown[]): Promise<unknown> }
    return dial.handler(params, { caller: { kind: 'node', nodeId, role: 'coordinator', service: 'gateway' }, signal })
  })
  let isDrained = false
  let onDrain: () => void = () => {}
  let plan: GatewayPlan | undefined
  const calls: Caller = {
    async call(method, params, context) {
      if (method === 'gateway/get_plan') return { plan: null }
      if (method === 'gateway/get_clients') return process.clients.of((params as { host: string }).host)
      const { plan: sent } = params as { plan: string | null }
      if (sent !== null) plan = JSON.parse(sent) as GatewayPlan
      const take = agent.service.methods.take_plan as unknown as { handler(...args: unknown[]): Promise<unknown> }
      return take.handler(params, context)
    },
  }
  const door = new StoredGatewayAdmin(
    {
      store,
      clock,
      random,
      log,
      signer: createRecordSigner(credentials),
      verifier,
      recovery,
      membership,
      calls,
      probes: {
        resolve: async () => ['127.0.0.1'],
        domainOf: async (name) => name,
        ask: (address, question, until) => createHostProbes().ask(address, question, until),
      },
      authority: gatewayAuthority(ca),
      secrets: { value: () => undefined, usersOf: () => [] },
      isPreview: () => false,
      hasFailed: () => false,
      drains: { has: () => isDrained, onChange: (listener) => (onDrain = listener) && (() => {}) },
      ...options,
    },
    identity,
  )
  for (const component of [tunnels, door, agent]) await component.start(signal)
  const gateway = { nodeId: 'edge-1', httpPort: await freePort(), httpsPort: await freePort(), trustedProxies: [] }
  t.after(async () => {
    await door.stop()
    await agent.stop()
    await tunnels.stop()
    await transport.stop()
    for (const server of servers) {
      server.closeAllConnections()
      server.close()
    }
  })

  /** Sends an HTTP request to the gateway. */
  async function ask(
    host: string,
    path = '/',
    { method = 'GET', headers, body }: { method?: string; headers?: Record<string, string>; body?: string } = {},
  ): Promise<Answer> {
    const asked = request({ port: gateway.httpPort, path, method, agent: false, headers: { host, ...headers } })
    const [answer] = (await once(asked.end(body), 'response')) as [IncomingMessage]
    return { status: answer.statusCode as number, headers: answer.headers, body: await text(answer) }
  }

  return {
    ca,
    cluster,
    store,
    /** The store in which the gateway's node keeps its plan. */
    agentStore: agentStorage.store,
    log,
    door,
    tunnels,
    open,
    /** The connections that the node has opened to instances. */
    relayed,
    /** Services whose requests must wait for a paused service. */
    blocked,
    gateway,
    address,
    ask,
    /** Routes a hostname to a service and waits until the gateway has applied the route. */
    async lead(name: string, service: string, settings: Partial<Host> = {}): Promise<void> {
      const host = { name, path: '/', service, by: 'test', atMs: clock.wallMs(), ...settings }
      await door.setHost(host)
      if (door.gateways().length === 0) await door.setGateway(gateway)
      await eventually(
        () => ask(name).catch(() => undefined),
        (answer) => answer !== undefined && answer.status !== 404,
      )
    },
    /** Starts or stops draining the node. */
    drain(isNow: boolean): void {
      isDrained = isNow
      onDrain()
    },
    /** Reports that gossip has removed the node, whose certificate had this serial. */
    remove(certificateSerial: string): void {
      const removed = { ...member(), record: { ...member().record, certificateSerial } }
      for (const listener of listeners) listener({ member: removed, previous: 'dead', isRemoved: true })
    },
    /** Returns the last plan sent to the gateway. */
    plan: () => plan as GatewayPlan,
    certify,
  }
}
