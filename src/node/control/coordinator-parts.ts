import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { VERSION } from '../../base/version.ts'
import { ArtifactRepository } from '../../bundles/index.ts'
import { systemClock as clock, systemFiles as files } from '../../platform/index.ts'
import {
  ClusterMetrics,
  EventStore,
  createHistoryCopier,
  LogStore,
  createMetricsDashboardService,
  MetricStore,
  storeThreads,
} from '../../telemetry/coordinator/index.ts'
import type { BuiltNode } from '../build-services.ts'
import type { ComponentStack } from '../lifecycle.ts'
import type { NodeOptions } from '../options.ts'
import { logStoreThreadUrl } from '../../platform/release-files.ts'
import type { Authority } from '../trust/authority.ts'
import { builtInServices } from './built-ins.ts'
import type { Term } from './term.ts'
import type { KnownProjects } from '../../base/services/project-index.ts'

/** What the components of the control plane are built from. */
export interface ControlPlaneNeeds {
  node: BuiltNode
  coordinator: CoordinatorParts
  authority: Authority
  term: Term
}

/** The stores that every coordinator keeps on its own disk, whether or not it leads. */
export interface CoordinatorParts {
  logs: LogStore
  timeline: EventStore
  metrics: ClusterMetrics
  artifacts: ArtifactRepository
  /** The directory for the checkouts of pushes. */
  checkouts: string
}

/** Opens the log, event and metric databases, which share a thread. */
export async function startCoordinatorParts(
  stack: ComponentStack,
  node: BuiltNode,
  { config, log, logSpool, projects }: NodeOptions,
): Promise<CoordinatorParts> {
  const { services, identity } = node
  const needs = { clock, files, log, projects: projects.known, openThread: storeThreads(logStoreThreadUrl()) }
  const directory = (name: string): string => join(config.stateDirectory, name)
  const timeline = await stack.start(new EventStore(needs, { directory: directory('events') }))
  const copier = await stack.start(
    createHistoryCopier({ log, membership: node.gossip, spool: logSpool, audit: node.audit, timeline }),
  )
  const logs = await stack.start(
    new LogStore(
      { ...needs, fileMarked: copier.file },
      {
        directory: directory('logs'),
        retentionMs: config.logRetentionMs,
        bytesMax: config.logStoreBytesMax,
      },
    ),
  )
  const metrics = clusterMetrics(node, projects.known)
  const histories = {
    nodes: metrics.nodeHistories,
    services: metrics.serviceHistories,
    usage: metrics.usageHistories,
    hosts: metrics.traffic.histories,
  }
  await stack.start(new MetricStore({ ...needs, histories }, { directory: directory('metrics') }))
  const dashboard = createMetricsDashboardService(
    { clock, calls: services, metrics, nodeId: identity.nodeId },
    { softwareVersion: VERSION },
  )
  await stack.start(builtInServices(services, [dashboard]))
  const artifacts = await stack.start(
    new ArtifactRepository({ store: node.deployments.store, signer: node.signer, clock, log }, identity),
  )
  const checkouts = directory('checkouts')
  // A crash leaves them behind, and this node may never lead again.
  await rm(checkouts, { recursive: true, force: true }).catch(() => {})
  return { logs, timeline, metrics, artifacts, checkouts }
}

/** A standby has no desired state to compare the metrics with. */
function clusterMetrics({ gossip, control }: BuiltNode, projects: KnownProjects): ClusterMetrics {
  const deployments = () => control.plane?.deployments.admin.deployments
  return new ClusterMetrics({
    clock,
    membership: gossip,
    projects,
    gatewayAdmin: {
      gateways: () => control.plane?.gateways.view.gateways() ?? [],
      hosts: () => control.plane?.gateways.view.hosts() ?? [],
      siteProblems: () => control.plane?.gateways.sites.findings() ?? [],
    },
    drained: () => new Set(deployments()?.drains().keys()),
    // A job that is idle between runs must not be reported as missing instances.
    wanted: () => deployments()?.wanted() ?? new Map(),
    deployed: (names) => deployments()?.list(names) ?? [],
    reservedMbOf: (service) => deployments()?.list([service])[0]?.deployment.reserve.memoryMb,
    waiting: () => control.authority?.enrolment.pending() ?? [],
    serverCertificates: () => control.authority?.ca.serverCertificates() ?? [],
  })
}
