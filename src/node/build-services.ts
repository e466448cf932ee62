import { z } from 'zod'
import { type ControlStore, getJson, jsonValue, put } from '../base/store/control-store.ts'
import { VERSION } from '../base/version.ts'
import { nodePaths } from '../config/index.ts'
import { PortGuard, ServiceManager, ShimListeners, type StoppedServices } from '../runtime/index.ts'
import { bothListeners, requireService, method, type ServiceDefinition } from '../service/index.ts'
import { diskFacts, systemClock as clock, systemFiles as files, systemRandom as random } from '../platform/index.ts'
import { UseTunnels, OpenTunnels, type PortConnector } from '../gateway/index.ts'
import type { NodeTasks } from '../tasks/index.ts'
import { createLogCollectorService } from '../telemetry/index.ts'
import type { LazyCoordination } from './control/lazy-coordination.ts'
import { createDeployments, type DeploymentComponents } from './services/deployments.ts'
import { createGatewayParts, type GatewayParts } from './gateway/gateway-parts.ts'
import { ProgramCalls } from '../api/index.ts'
import { databaseCertificates } from './services/database-certificates.ts'
import { storedKey } from './services/stored-key.ts'
import type { ClusterAccess } from './join-cluster.ts'
import type { ComponentStack } from './lifecycle.ts'
import type { NodeOptions } from './options.ts'
import { sdkUrl, serviceProcessEntry } from '../platform/release-files.ts'
import { redactedConfig } from './redacted-config.ts'
import { checkPortsMethod, portGuardOptions } from './system/ports.ts'
import { createSystemService } from './system/system.ts'
import { createMetrics, type Metrics } from './telemetry/metrics.ts'
import { createTasks } from './services/tasks.ts'
import { requireConfirmed } from '../base/cluster/recovery.ts'
import { auditWithReserve, DiskReserve, freeSpaceMethod } from './system/disk-reserve.ts'

/** A complete node, including its services and the deployment and telemetry components. */
export interface BuiltNode extends ClusterAccess {
  services: ServiceManager
  deployments: DeploymentComponents
  metrics: Metrics
  tasks: NodeTasks
  gatewayParts: GatewayParts
  connectToPort: PortConnector
  programCalls: Pick<ProgramCalls, 'drain'>
  /** Registers the current version of the built-in services whose methods depend on the node's role. */
  refreshServices: () => Promise<void>
}

/** The key from which this node derives the secrets in `{url:SERVICE}`. */
const PROGRAM_KEY = 'services/program-key'
const STOPPED_SERVICES_KEY = 'services/stopped'

/** Long enough to copy a large bundle over a slow link. Callers set shorter limits for the other actions. */
const COORDINATE_TIMEOUT_MS = 10 * 60_000

/** Phase 3: opens the deployment, metrics, log and timeline stores, and registers the built-in services. */
export async function buildServices(
  stack: ComponentStack,
  access: ClusterAccess,
  options: NodeOptions,
): Promise<BuiltNode> {
  const { config, log, traces, otlp, development, shim, projects } = options
  const { vault, audit, identity, trust, gossip, peers, control } = access
  const { nodeId } = identity
  const { stateDirectory } = config
  const spans = traces && otlp ? bothListeners(traces, otlp.spans) : (traces ?? otlp?.spans)
  const tunnels = new OpenTunnels()
  let permits: DeploymentComponents['permits'] = () => []
  let siteOf: DeploymentComponents['siteOf'] = () => undefined
  let routesOf: DeploymentComponents['routesOf'] = () => undefined
  const reserve = await stack.start(new DiskReserve({ clock, log, diskFacts }, stateDirectory))
  const programCalls = new ProgramCalls(
    { clock, random, log, callAs: (...call): Promise<unknown> => services.callAs(...call) },
    { identity, key: await storedKey(vault.store, PROGRAM_KEY) },
  )
  const uses: UseTunnels = await stack.start(
    new UseTunnels({
      clock,
      random,
      log,
      membership: gossip,
      transport: access.transport,
      revocations: trust.revocations,
      peers,
      targetOf: (nodeId) => gossip.targetOf(nodeId) ?? { nodeId, addresses: [] },
      // Another node may open a tunnel before the services exist. It is refused, because there are no permits yet.
      services: () => services.host,
      methods: programCalls,
      certificateOf: databaseCertificates(vault.store),
      stateDirectory,
      // The state directory has the node's role in its name, unlike that of a systemd service.
      installation: process.env['RUNTIME_DIRECTORY'] ?? stateDirectory,
      permits: () => permits(),
      routesOf: (service) => routesOf(service),
      shim: shim && new ShimListeners(shim),
    }),
  )
  const portGuard = await stack.start(
    new PortGuard(
      { clock, log: log.child('Ports'), siteOf: (service) => siteOf(service) },
      portGuardOptions(config, development !== undefined),
    ),
  )
  const services = new ServiceManager(
    {
      clock,
      random,
      log,
      files,
      membership: gossip,
      peers,
      cache: access.cache,
      audit: auditWithReserve(audit, reserve),
      stopped: stoppedServices(vault.store),
      visitors: tunnels,
      siteOf: (service) => siteOf(service),
      uses,
      engine: access.engine,
      writes: access.writes,
      portGuard,
      shim,
      projects: projects.known,
      queueEvent: (event, methods): Promise<void> => tasks.queueEvent(event, methods),
      ...(spans && { spans }),
    },
    {
      identity,
      servicesDirectory: config.servicesDirectory,
      sdkUrl: sdkUrl(),
      callTimeoutMs: config.readTimeoutMs,
      outside: { program: serviceProcessEntry(), stateDirectory, nodePaths: nodePaths(config) },
    },
  )
  services.host.onChange(uses.instancesChanged)
  access.rankMethods((service, method) => services.worthOf(service, method))

  const deployments = await createDeployments(
    stack,
    { ...access, services, enforceRoutes: uses.enforceRoutes, useAddress: uses.addressOf },
    options,
  )
  permits = deployments.permits
  routesOf = deployments.routesOf
  siteOf = deployments.siteOf
  const gatewayParts = createGatewayParts(access, { services, tunnels }, options)
  const { connectToPort } = uses
  const announce = (): Promise<void> => metrics.reportNow()
  const tasks = createTasks(access, { services, specOf: deployments.specOf, spans, connectToPort, announce }, options)
  await stack.start({ name: 'task queues', start: async () => {}, stop: () => tasks.close() })
  const metrics = createMetrics(access, { services, traffic: gatewayParts.traffic, tasks, portGuard }, options)
  const ownMetrics = () => metrics.machines().find((machine) => machine.nodeId === nodeId)?.metrics
  otlp?.watch({ machine: ownMetrics, services, traffic: gatewayParts.traffic }, identity.cluster)

  const systemService = (): ServiceDefinition => {
    const { authority } = control
    const system = createSystemService(
      {
        clock,
        tasks,
        host: access.host,
        services,
        gossip,
        peers,
        shownConfig: () => redactedConfig(config),
        renewCertificate: () => trust.credentials.renewNow(),
        checkFirewall: access.engine?.firewall.check.bind(access.engine.firewall),
        ...(authority && {
          unlistedAccounts() {
            requireConfirmed(authority.recovery, 'Service accounts cannot sign in yet')
            return authority.people.users.serviceAccounts('unlisted')
          },
          revokedTokens: () => authority.tokenIssuer.revokedIds(),
          revokedCertificates: (known, countMax) => authority.revocationLog.after(known, countMax),
          recallRevocations: (records) => authority.recallRevocations(records),
        }),
      },
      { nodeId, role: identity.role, softwareVersion: VERSION, statePath: stateDirectory },
    )
    const coordinate = coordinateMethod(access.coordination)
    const freeSpace = freeSpaceMethod(reserve, deployments.clearBuildCaches)
    const checkPorts = checkPortsMethod(portGuard)
    return { ...system, methods: { ...system.methods, coordinate, free_space: freeSpace, check_ports: checkPorts } }
  }
  const logCollector = (): ServiceDefinition =>
    createLogCollectorService(
      { memory: options.logMemory, log, store: control.coordinator?.logs, spool: options.logSpool, traces },
      { nodeId, softwareVersion: VERSION },
    )
  const refreshServices = (): Promise<void> =>
    services.replace([systemService(), gatewayParts.service(), logCollector()])

  for (const definition of [...deployments.definitions, ...metrics.definitions]) services.register(definition)
  const node = {
    ...access,
    services,
    deployments,
    metrics,
    tasks,
    gatewayParts,
    refreshServices,
    programCalls,
    connectToPort,
  }
  await stack.start({ name: 'coordinator', start: () => control.attach(node), stop: () => control.stop() })
  // On a coordinator, `attach` has already registered these services.
  if (!control.coordinator) await refreshServices()
  return node
}

/** Stores the names of services stopped by a user, so that they stay stopped after a restart. */
function stoppedServices(store: ControlStore): StoppedServices {
  return {
    load: async () => (await getJson<string[]>(store, STOPPED_SERVICES_KEY)) ?? [],
    async save(names) {
      await put(store, STOPPED_SERVICES_KEY, jsonValue(names))
    },
  }
}

/** Returns `system/coordinate`, through which coordinators manage each other. Its presence marks a release that supports several of them. */
function coordinateMethod(coordination: LazyCoordination) {
  return method({
    description: 'Performs one step of managing several coordinators. Used by other nodes',
    public: true,
    callers: [],
    timeoutMs: COORDINATE_TIMEOUT_MS,
    params: z.strictObject({ action: z.string().max(32), params: z.record(z.string(), z.unknown()) }),
    async handler({ action, params }, { caller }) {
      requireService(caller, 'system/coordinate', 'system')
      return (await coordination.load()).serve(action, params, caller)
    },
  })
}
