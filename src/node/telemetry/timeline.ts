import type { AuditFeed } from '../../base/logging/audit.ts'
import type { Component } from '../../base/component.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { NewTimelineEvent } from '../../telemetry/contract/timeline.ts'
import { watchUpgrades } from '../../upgrades/coordinator/upgrade-record.ts'
import type { DatabaseActivities } from '../../databases/contract/activity.ts'
import type { Operations } from '../../deploy/contract/operation.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { ServiceBackups } from '../../backups/contract/service-backups.ts'
import { watchTrustEvents } from '../../pki/coordinator/index.ts'
import { systemClock as clock, systemRandom as random } from '../../platform/index.ts'
import type { Caller } from '../../service/index.ts'
import type { AlertsApi } from '../../telemetry/contract/alert-schemas.ts'
import type { WhySource } from '../../telemetry/contract/why-schemas.ts'
import {
  alertSenders,
  type AlertsNeeds,
  type AlertTargets,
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
import type { HostFinding } from '../../gateway/contract/gateway-admin.ts'
import type { CoordinatorParts } from '../control/coordinator-parts.ts'
import type { ContainerTrial } from '../../base/services/container-trial.ts'
import type { LimitUse } from '../../base/cluster/limit-use.ts'

export interface ClusterTimelineNeeds extends CoordinatorParts, Pick<AlertsNeeds, 'audienceOf' | 'external'> {
  log: Logger
  membership: Membership
  calls: Caller
  store: ControlStore
  audit: AuditFeed
  deployments: Orchestrator
  operations: Operations
  serviceBackups: ServiceBackups
  activity: DatabaseActivities
  /** Returns the problems that other components have found. */
  findings: () => Finding[]
  changeRemedy: (service: string) => string | undefined
  onForeignLock: (clients: readonly string[]) => void
  backups: ScheduledBackups | undefined
  isRevoked: (nodeId: NodeId) => boolean
  /** Checks each step of a client's route to a host. Resolves to undefined for an unknown host. */
  checkFirewall?: (nodeId: string) => Promise<ContainerTrial>
  checkHost: ((host: string) => Promise<HostFinding[] | undefined>) | undefined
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
    log,
    membership,
    store,
    logs,
    timeline,
    audit,
    deployments,
    operations,
    serviceBackups,
    activity,
    metrics,
    findings,
    changeRemedy,
    onForeignLock,
    isRevoked,
    checkHost,
    checkFirewall,
    backups,
    audienceOf,
    external,
    calls,
  }: ClusterTimelineNeeds,
  {
    cluster,
    dashboardUrl,
    alerts: targets,
  }: {
    cluster: string
    dashboardUrl: () => string
    alerts: AlertTargets & { heartbeat: string | undefined; webhookSecret?: string }
  },
): ClusterTimeline {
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
    isRevoked,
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
      audienceOf,
      external,
      recorder: timeline,
      senders: alertSenders(clock, targets),
      webhookSecret: targets.webhookSecret,
    },
    { cluster, dashboardUrl },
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
        checkFirewall,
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
