import { dataSafetyProblems } from '../../telemetry/index.ts'
import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import type { HttpApiNeeds } from '../../api/index.ts'
import { undoAutomatically } from '../../access/coordinator/index.ts'
import { isoTime } from '../../base/time.ts'
import { contextOfNode } from '../../service/index.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { parseHostPort } from '../../transport/index.ts'
import {
  createExternalHosts,
  systemClock as clock,
  systemFiles as files,
  systemRandom as random,
} from '../../platform/index.ts'
import { readBackupNotes } from '../backup/backup-notes.ts'
import type { BackupStatus, ScheduledBackups, ScheduledBackupsNeeds } from '../backup/scheduled-backups.ts'
import { observedSecrets } from '../development.ts'
import { createGatewayControl, type GatewayControl } from '../gateway/gateway-control.ts'
import type { ComponentStack } from '../lifecycle.ts'
import { createSavedMembers } from '../membership/saved-members.ts'
import type { NodeOptions } from '../options.ts'
import { projectRouter } from '../gateway/project-router.ts'
import { limitProblem, nearlyFullProblem, unlistedServiceProblems } from '../services/limit-problems.ts'
import { createOrchestration, type Orchestration } from '../services/orchestration.ts'
import { createRepositories } from '../services/repositories.ts'
import { createClusterTemplates } from '../services/templates.ts'
import { createUpdates } from '../services/updates.ts'
import { createTimeline } from '../telemetry/timeline.ts'
import { createCertificateReissuer } from '../trust/certificate-reissuer.ts'
import { createOidcLogin } from '../trust/oidc-login.ts'
import { createStateFileWriter } from '../trust/state-file-writer.ts'
import { createMachineInstaller } from '../upgrade/machine-installer.ts'
import { builtInServices } from './built-ins.ts'
import type { ControlPlaneNeeds } from './coordinator-parts.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import { isNearlyFull, type LimitUse } from '../../base/cluster/limit-use.ts'
import {
  DiskWatch,
  removedTaskDatabaseProblem,
  strandedTaskProblems,
  Trials,
  unconfirmedGrantsProblem,
} from '../../telemetry/coordinator/index.ts'

/** The timeout is short because the worker responds as soon as it has scheduled the renewal. */
const RENEW_TIMEOUT_MS = 10_000
const DISK_SCAN_TIMEOUT_MS = 30_000

/** The components that change the cluster's state. They run only on the leader, and are created again for each term. */
export interface ControlPlane {
  deployments: Orchestration
  gateways: GatewayControl
  /** Components used by the HTTP API. */
  api: Partial<HttpApiNeeds>
  backupStatus(): ReturnType<typeof backupStatus>
  /** Announces the term and starts the components. Requires running services and gossip. */
  start(): Promise<void>
}

const MISSING_AFTER_MS = 7 * 86_400_000

/** Creates the control plane and registers its built-in services, which load the cluster's state. */
export async function buildControlPlane(
  stack: ComponentStack,
  needs: ControlPlaneNeeds,
  options: NodeOptions,
): Promise<ControlPlane> {
  const { node, coordinator, authority, term } = needs
  const { config, log, development } = options
  const { gossip, identity, services, trust } = node
  const { ca, enrolment, recovery } = authority

  const machineInstaller = createMachineInstaller(
    { enrolment, identity: trust.credentials, clock, log },
    { directory: join(config.stateDirectory, 'install') },
  )
  await stack.start(machineInstaller)
  await stack.start({ name: 'uploads', start: async () => {}, stop: () => coordinator.artifacts.endTerm() })
  const deployments = createOrchestration(needs, options)
  const gateways = await createGatewayControl(needs, deployments, options)
  const backups = await createBackups(needs, options, deployments)
  const external = createExternalHosts(() =>
    gossip
      .members()
      .flatMap(({ record: { addresses, gatewayAddress } }) => [
        ...addresses.flatMap((address) => parseHostPort(address)?.host ?? []),
        ...(gatewayAddress === undefined ? [] : [gatewayAddress]),
      ]),
  )
  const pushes = createRepositories({ ...needs, external }, deployments, gateways, options)
  const templates = createClusterTemplates(needs, deployments, gateways.admin, pushes.repositories)
  const updates = createUpdates({ ...needs, external }, deployments, options)
  const oidc = config.oidc && (await createOidcLogin(config.oidc, log, deployments.secretValue))
  const undoNeeds = {
    ...deployments.admin,
    audit: node.audit,
    clock,
    random,
    membership: gossip,
    people: authority.people,
    repositories: pushes.repositories,
    gatewayAdmin: gateways.admin,
    zones: gateways.admin.zones,
  }
  const trials: Trials = new Trials({
    clock,
    log: log.child('Trials'),
    sites: gateways.sites,
    trials: deployments.admin.projects.trials,
    logs: coordinator.logs,
    methodCalls: (service) => coordinator.metrics.methodCalls(service),
    errorIntervals: () => timeline.admin.problems.errorIntervals,
    crashesOf: (service) => timeline.admin.problems.crashesOf(service),
    undo: (project, revision) => undoAutomatically(undoNeeds, project, revision),
  })
  const limitUses = (): LimitUse[] => [
    ...deployments.limitUses(),
    ...gateways.admin.limitUses(),
    ...Object.values(authority.people.admin.limitUses()),
    ...timeline.limitUses(),
    pushes.repositories.limitUse(),
    { limit: CLUSTER_LIMITS.vault, used: node.vault.status().stateBytes },
  ]
  const disks = new DiskWatch({
    clock,
    databases: deployments.admin.databases.activity,
    diskUseOf(nodeId) {
      const signal = AbortSignal.timeout(DISK_SCAN_TIMEOUT_MS)
      const context = contextOfNode({ clock, random }, identity, 'system', DISK_SCAN_TIMEOUT_MS, signal)
      return services.call('metrics_reporter/get_disk_use', {}, context, nodeId)
    },
  })
  const timeline = createTimeline(
    {
      ...needs,
      external,
      changeRemedy: (service) => trials.remedyFor(service),
      onForeignLock: (clients) => trials.excuse(clients),
      findings: () => [
        ...trials.findings(),
        ...disks.explain(coordinator.metrics.findings()),
        ...gateways.findings(),
        ...pushes.findings(),
        ...updates.findings(),
        ...deployments.admin.nodeCheck.dataSafety().flatMap(dataSafetyProblems),
        ...deployments.admin.databases.collations.findings(),
        ...deployments.admin.projects.limits.excesses().map(limitProblem),
        ...limitUses().filter(isNearlyFull).map(nearlyFullProblem),
        ...strandedTaskProblems(deployments.tasks, clock.wallMs()),
        ...deployments.scopes.removedTaskDatabases().map(removedTaskDatabaseProblem),
        ...deployments.grants.unconfirmed().map(unconfirmedGrantsProblem),
        ...unlistedServiceProblems(gossip.members()),
        ...(backups?.findings() ?? []),
        ...(term.group?.problems() ?? []),
      ],
      backups,
    },
    deployments,
    gateways,
    options,
  )
  const renew = async (worker: string, signal: AbortSignal): Promise<void> => {
    const context = contextOfNode({ clock, random }, identity, 'trust', RENEW_TIMEOUT_MS, signal)
    await services.call('system/renew_certificate', {}, context, worker)
  }
  await stack.start(builtInServices(services, deployments.definitions))
  await stack.start(authority.publish(gossip))
  const caSinceMs = new X509Certificate(ca.trust.ca_certificate).validFromDate.getTime()

  return {
    deployments,
    gateways,
    api: {
      ...authority.api,
      ...timeline.admin,
      ...deployments.admin,
      ...(development && { secrets: observedSecrets(deployments.admin.secrets, development) }),
      machineInstaller,
      trials,
      repositories: pushes.repositories,
      templates,
      updates,
      ...(oidc && { oidc }),
      ...(term.group && { isCoordinator: term.group.has }),
      dashboard: coordinator.metrics,
      gatewayAdmin: gateways.admin,
      privateGateways: gateways.privateGateways,
      zones: gateways.admin.zones,
      hostRecovery: gateways.admin.recovery,
      hostSignIns: gateways.signIns,
    },
    backupStatus: () =>
      backupStatus(backups?.status() ?? [], {
        vaultPath: config.storagePath,
        sinceMs: Math.max(caSinceMs, recovery.restoredAtMs ?? 0),
        nowMs: clock.wallMs(),
        onlyHere: deployments.servicesOnlyHere(),
      }),
    async start() {
      await stack.start(createSavedMembers({ store: term.store, gossip, clock, log }))
      // Nodes accept plans only from the leader, so announce the term before the first plan is sent.
      gossip.update({ term: term.number, services: services.records() })
      for (const component of [
        authority.caRotation.follow(gossip),
        ...deployments.components,
        gateways.admin,
        gateways.sites,
        ...timeline.components,
        createCertificateReissuer({ membership: gossip, ca, recovery, log, renew }),
        createStateFileWriter({ authority, membership: gossip, log }, { url: node.url }),
      ]) {
        await stack.start(component)
      }
      deployments.startOperations(projectRouter(gateways.admin, clock))
      gateways.sites.onRound = (statuses) => trials.review(statuses)
      await stack.start(pushes.repositories)
      await stack.start(templates)
      await stack.start(updates)
    },
  }
}

/** Several coordinators each have the state, so they get backups only if those are configured. */
async function createBackups(
  { node: { unlock, identity, rootKeyEntry, gossip, services }, authority: { ca, recovery }, term }: ControlPlaneNeeds,
  { config: { backup, stateDirectory }, log }: NodeOptions,
  { secretValue, essentials }: Pick<ScheduledBackupsNeeds, 'secretValue' | 'essentials'>,
): Promise<ScheduledBackups | undefined> {
  if (!backup && term.group) return undefined
  const [scheduled, { backupRunner }, { DEFAULT_SCHEDULE, nodeAsker, nodeChooser }] = await Promise.all([
    import('../backup/scheduled-backups.ts'),
    import('../backup/backup-process.ts'),
    import('../backup/node-destination.ts'),
  ])
  const fingerprint = ca.trust.ca_fingerprint
  const hasOtherCoordinators = term.group !== undefined
  const asker = nodeAsker({ clock, random, identity, membership: gossip, calls: services, hasOtherCoordinators })
  return new scheduled.ScheduledBackups(
    {
      clock,
      files,
      log,
      state: term,
      recovery,
      secretValue,
      essentials,
      run: backupRunner(clock, asker),
      isOnline: (nodeId) => isOnline(gossip.get(nodeId)),
      chooseNode: backup ? undefined : nodeChooser(gossip, identity.nodeId),
    },
    { ...(backup ?? DEFAULT_SCHEDULE), unlock, rootKeyEntry, cluster: identity.cluster, fingerprint, stateDirectory },
  )
}

/** Returns the status of a coordinator's scheduled and manual backups. @param sinceMs wall time at which the cluster was created */
function backupStatus(
  places: BackupStatus[],
  { vaultPath, sinceMs, nowMs, onlyHere }: { vaultPath: string; sinceMs: number; nowMs: number; onlyHere: string[] },
): ReturnType<HttpApiNeeds['nodeFacts']>['backup'] {
  const { backupMs, recoveryKeyMs, restoredFrom } = readBackupNotes(vaultPath)
  const goodMs = places.flatMap(({ last_good: lastGood }) => (lastGood === undefined ? [] : Date.parse(lastGood)))
  return {
    places,
    ...(onlyHere.length > 0 && { services_only_here: onlyHere }),
    is_missing: nowMs - Math.max(sinceMs, backupMs ?? 0, ...goodMs) > MISSING_AFTER_MS,
    ...(backupMs !== undefined && { by_hand: isoTime(backupMs) }),
    ...(restoredFrom !== undefined && { restored_from: restoredFrom }),
    ...(recoveryKeyMs !== undefined && { recovery_key_tried: isoTime(recoveryKeyMs) }),
  }
}
