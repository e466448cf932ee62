import { gt, valid } from 'semver'
import { DATABASE_COPIES } from '../../../base/services/databases.ts'
import { VERSION } from '../../../base/version.ts'
import { outdatedSettings, UNIT_REVISION } from '../system-service/systemd-unit.ts'
import type { SetupClusterState } from './cluster.ts'
import type { Machine, Succession } from './machine.ts'
import { addressSettings, differingKeys, portOf, type SharedSettings } from './node-settings.ts'
import { hasS3Credentials, type SetupRequest } from './request.ts'

/** What setup does on one machine. */
export interface MachinePlan {
  machine: Machine
  nodeId: string
  /** Set if it takes the place of a lost node. */
  succession: Succession | undefined
  port: number
  isCoordinator: boolean
  becomesCoordinator: boolean
  becomesGateway: boolean
  packages: string[]
  installsProgram: boolean
  /** The keys that setup maintains in its config file. */
  keys: Record<string, unknown>
  /** Those that differ in an existing config file. */
  changedKeys: string[]
  /** The arguments of ufw for each rule to add. */
  firewallRules: string[]
  addsDocker: boolean
  addsS3Credentials: boolean
  installsUnit: boolean
  /** Whether it gets the firewall rule for programs' ports. */
  closesPorts: boolean
  /** Whether a running node is restarted, with its programs and containers. */
  restarts: boolean
  /** Whether it needs a join token. */
  joins: boolean
}

/** What setup has found and decided for the cluster as a whole. */
export interface ClusterLayout {
  machines: readonly Machine[]
  lead: Machine
  successors: ReadonlyMap<Machine, Succession>
  /** The coordinators and voters before any promotion. */
  coordinators: SetupClusterState['coordinators']
  /** The nodes that become coordinators or voters. */
  promoted: readonly string[]
  newGateways: readonly string[]
  shared: SharedSettings
  /** Whether the cluster is running, and has the same release as this program. */
  isClusterCurrent: boolean
}

/** Decides what to change on one machine. The firewall rules are left empty, because they depend on all the plans. */
export function planMachine(
  machine: Machine,
  nodeId: string,
  layout: ClusterLayout,
  request: SetupRequest,
): MachinePlan {
  const succession = layout.successors.get(machine)
  const isCoordinator = willBeCoordinator(nodeId, succession, layout)
  const becomesCoordinator = layout.promoted.includes(nodeId)

  const packages = [...machine.missingPackages]
  const needsEtcd = layout.promoted.length > 0 && (isCoordinator || becomesCoordinator)
  if (needsEtcd && lacksEtcd(machine)) packages.push('etcd-server')
  if (needsPostgres(machine, layout, request) && (isCoordinator || becomesCoordinator || succession?.seat))
    packages.push('postgresql')
  const installsProgram = needsProgram(machine, layout)
  const addsDocker = needsDockerAccess(machine, packages, request)

  const keys = configKeys(machine, layout, { succession, isCoordinator, installsProgram })
  const changedKeys = machine.hasVault ? differingKeys(machine, keys) : []
  const addsS3Credentials =
    isCoordinator && usesEnvironment(layout.shared) && needsS3Credentials(machine, changedKeys, request)

  const { hasVault, unit } = machine
  const isSetUp = hasVault && unit !== undefined
  // The command of an earlier release would restart the node, and still write no launcher.
  const addsLauncher = machine.lacksLauncher && (installsProgram || machine.installedVersion === VERSION)
  const installsUnit = !isSetUp || outdatedSettings(unit).length > 0 || addsS3Credentials || addsLauncher

  return {
    machine,
    nodeId,
    succession,
    port: portOf(machine),
    isCoordinator,
    becomesCoordinator,
    becomesGateway: layout.newGateways.includes(nodeId),
    packages,
    installsProgram,
    keys,
    changedKeys,
    firewallRules: [],
    addsDocker,
    addsS3Credentials,
    installsUnit,
    // The command of an earlier release cannot do it.
    closesPorts: machine.lacksPortRule && (installsProgram || machine.installedVersion === VERSION),
    restarts: needsRestart(machine, { installsUnit, addsDocker, installsProgram }),
    joins: machine !== layout.lead && !isSetUp,
  }
}

/** Whether the node is a coordinator after setup. A voter does not count as one. */
function willBeCoordinator(nodeId: string, succession: Succession | undefined, layout: ClusterLayout): boolean {
  if (succession?.seat?.isVoter) return false
  if (layout.promoted.includes(nodeId)) return true
  return layout.coordinators.some(({ node_id: id, state }) => id === nodeId && state !== 'voter')
}

function lacksEtcd({ hasEtcd, settings }: Machine): boolean {
  return !hasEtcd && !settings?.['etcd_path'] && !settings?.['etcd_endpoints']
}

/** With three coordinators, the cluster keeps tasks in a PostgreSQL of its own, which runs as the installed server. */
function needsPostgres(machine: Machine, { coordinators, promoted }: ClusterLayout, request: SetupRequest): boolean {
  const seats = new Set([...coordinators.map(({ node_id: id }) => id), ...promoted])
  return seats.size >= DATABASE_COPIES && !machine.hasPostgres && !request.without.includes('postgresql')
}

/** Whether to install this release of P2P Core. */
function needsProgram({ hasDebianPackage, hasVault, installedVersion }: Machine, layout: ClusterLayout): boolean {
  if (hasDebianPackage) return false
  if (installedVersion === undefined) return true
  if (!hasVault) return installedVersion !== VERSION

  // A node that `p2p upgrade` has not reached keeps its command, because a newer one would upgrade it at its next
  // start.
  return layout.isClusterCurrent && gt(VERSION, valid(installedVersion) ?? VERSION)
}

/** Whether to let the node use Docker. An existing node keeps whatever its config file says about containers. */
function needsDockerAccess(machine: Machine, packages: readonly string[], request: SetupRequest): boolean {
  const { hasVault, hasDocker, settings } = machine
  if (request.without.includes('docker')) return false
  if (hasVault && settings && 'container_engine' in settings) return false
  return hasDocker || packages.includes('docker.io')
}

/** Returns the keys that setup maintains in the machine's config file. */
function configKeys(
  machine: Machine,
  layout: ClusterLayout,
  plan: Pick<MachinePlan, 'succession' | 'isCoordinator' | 'installsProgram'>,
): Record<string, unknown> {
  const keys: Record<string, unknown> = {}
  const isNewNode = !machine.hasVault

  const labels = plan.succession?.labels ?? {}
  if (isNewNode && Object.keys(labels).length > 0) keys['labels'] = labels

  // The installed release reads the file too, and may be too old to know `public_address`.
  const hasCurrentProgram = plan.installsProgram || machine.installedVersion === VERSION
  const runsThisRelease = isNewNode || (layout.isClusterCurrent && hasCurrentProgram)
  if (runsThisRelease) Object.assign(keys, addressSettings(machine, layout.machines))

  if (plan.isCoordinator) Object.assign(keys, layout.shared)
  return keys
}

/** Whether the coordinator's backups take S3 credentials from environment variables. */
function usesEnvironment({ backup }: SharedSettings): boolean {
  return [backup.to].flat().some((to) => to.startsWith('s3:')) && !backup.credentials_file && !backup.credentials_secret
}

/** Existing credentials are replaced only if the user supplies new ones along with a changed destination. */
function needsS3Credentials(machine: Machine, changedKeys: readonly string[], request: SetupRequest): boolean {
  if (!machine.hasS3Credentials) return true
  return request.backupTo !== undefined && changedKeys.includes('backup') && hasS3Credentials(request)
}

/** Whether a running node must restart, because of an earlier change or one of this plan. */
function needsRestart(
  { running, hasDocker, installedVersion }: Machine,
  plan: Pick<MachinePlan, 'installsUnit' | 'addsDocker' | 'installsProgram'>,
): boolean {
  if (running === undefined) return false
  if (running.needsRestart || running.unitRevision !== UNIT_REVISION) return true

  const getsDockerNow = plan.addsDocker && hasDocker
  const isFirstInstall = plan.installsProgram && installedVersion === undefined
  return plan.installsUnit || getsDockerNow || isFirstInstall
}
