import type { Component } from '../../base/component.ts'
import type { NewTimelineEvent } from '../../telemetry/contract/timeline.ts'
import { watchUpgrades } from '../../upgrades/coordinator/upgrade-record.ts'
import { watchTrustEvents } from '../../pki/coordinator/index.ts'
import { systemClock as clock, systemRandom as random } from '../../platform/index.ts'
import { contextOfNode } from '../../service/index.ts'
import type { AlertsApi } from '../../telemetry/contract/alert-schemas.ts'
import type { WhySource } from '../../telemetry/contract/why-schemas.ts'
import {
  alertSenders,
  type AlertsNeeds,
  ClusterProblems,
  ClusterAlerts,
  createHeartbeat,
  createClusterWhy,
  TimelineSources,
  DatabaseWatch,
  KeptTraces,
} from '../../telemetry/coordinator/index.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import type { BackupStatus, ScheduledBackups } from '../backup/scheduled-backups.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { ContainerProbe } from '../../base/services/container-probe.ts'
import type { LimitUse } from '../../base/cluster/limit-use.ts'
import { projectAudience } from '../../access/coordinator/index.ts'
import { dashboardOrigin } from '../../gateway/index.ts'
import type { GatewayControl } from '../gateway/gateway-control.ts'
import type { NodeOptions } from '../options.ts'
import type { Orchestration } from '../services/orchestration.ts'

const FIREWALL_TIMEOUT_MS = 20_000

export interface ClusterTimelineNeeds extends ControlPlaneNeeds, Pick<AlertsNeeds, 'external'> {
  /** Returns the problems that other components have found. */
  findings: () => Finding[]
  changeRemedy: (service: string) => string | undefined
  onForeignLock: (clients: readonly string[]) => void
  backups: ScheduledBackups | undefined
}

/** The cluster's timeline and alerts. Leader only. */
export interface ClusterTimeline {
  /** Start these after gossip and deployments. */
  components: Component[]
  limitUses(): LimitUse[]
  /** Components used by the coordinator's HTTP API. */
  admin: { why: WhySource; alerts: AlertsApi; problems: ClusterProblems }
}

/** Creates the alerts, and the components that turn the cluster's changes into timeline events. */
export function createTimeline(
  {
    node,
    coordinator,
    authority,
    term,
    findings,
    changeRemedy,
    onForeignLock,
    backups,
    external,
  }: ClusterTimelineNeeds,
  { admin }: Orchestration,
  { admin: gatewayAdmin, checkHost }: GatewayControl,
  { config: { alerts: targets }, log }: NodeOptions,
): ClusterTimeline {
  const { gossip: membership, services: calls, audit, identity } = node
  const { logs, timeline, metrics } = coordinator
  const { deployments, operations, serviceBackups } = admin
  const { activity } = admin.databases
  const { store } = term

  const databases = new DatabaseWatch({ clock, activity, onForeignLock, visits: () => metrics.traffic.visits() })
  const traces = new KeptTraces({ clock, random, log, membership, calls, logs })
  const problems = new ClusterProblems({
    exampleOf: (finding) => traces.exampleOf(finding),
    databases,
    clock,
    store,
    membership,
    deployments,
    operations,
    serviceBackups,
    isRevoked: (nodeId) => authority.ca.holder(nodeId)?.revoked_at_ms !== undefined,
    findings,
    logs,
    changeRemedy,
  })
  const alerts = new ClusterAlerts(
    {
      clock,
      random,
      log,
      store,
      membership,
      problems,
      logs,
      audienceOf: (project) => projectAudience({ ...admin, membership, gatewayAdmin }, project),
      external,
      recorder: timeline,
      senders: alertSenders(clock, targets),
      webhookSecret: targets.webhookSecret,
    },
    { cluster: identity.cluster, dashboardUrl: () => `${dashboardOrigin(gatewayAdmin) ?? node.publicUrl()}/dashboard` },
  )
  backups?.onEnd((places) => recordBackups(timeline, places, clock.wallMs()))
  return {
    limitUses: () => alerts.limitUses(),
    components: [
      new TimelineSources({
        clock,
        log,
        recorder: timeline,
        membership,
        trustEvents: (signal) => watchTrustEvents(store, signal),
        upgrades: (signal) => watchUpgrades(store, signal),
        logs,
        audit,
        deployments,
      }),
      traces,
      alerts,
      ...(backups ? [backups] : []),
      ...(targets.heartbeat === undefined ? [] : [createHeartbeat({ clock, log }, { url: targets.heartbeat })]),
    ],
    admin: {
      why: createClusterWhy({
        clock,
        membership,
        metrics,
        problems,
        deployments,
        databases,
        operations,
        timeline,
        logs,
        checkHost,
        async checkFirewall(nodeId) {
          const { signal } = new AbortController()
          const context = contextOfNode({ clock, random }, identity, 'system', FIREWALL_TIMEOUT_MS, signal)
          return (await calls.call('system/check_firewall', {}, context, nodeId)) as ContainerProbe
        },
      }),
      alerts,
      problems,
    },
  }
}

/** Records successful backups in the timeline. Failed backups raise an alert instead. */
function recordBackups(
  recorder: { record(event: NewTimelineEvent): void },
  places: readonly BackupStatus[],
  timeMs: number,
): void {
  for (const { to, entries } of places.filter(({ failure }) => failure === undefined)) {
    const title = `Backup to ${to} completed and verified`
    const common = { timeMs, kind: 'health', type: 'backup-made', severity: 'info' } as const
    recorder.record({ ...common, title, detail: `${entries} entries.` })
  }
}
