import { major } from 'semver'
import { DOCKER_BRIDGES, USE_PORTS } from '../../../base/services/container-ports.ts'
import { PINNED_NODE } from '../../../base/pinned-node.ts'
import { isPrivateAddress } from '../../../base/net/private-address.ts'
import { VERSION } from '../../../base/version.ts'
import { DOCKER_PROTECTS_LOOPBACK } from '../doctor/engine-check.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { SetupClusterState } from './cluster.ts'
import { settingsAt } from './database-backups.ts'
import { dataTasks, lackingCopies } from './existing-data.ts'
import { CONFIG_FILE, type Machine } from './machine.ts'
import { LETS_ENCRYPT, LOCAL_BACKUPS, type SharedSettings } from './node-settings.ts'
import { etcdPortOf, firewallRulesOf, type SetupPlan, usesDocker } from './plan.ts'
import type { MachinePlan } from './plan-machine.ts'
import type { SetupRequest } from './request.ts'

/** What machines with 2 GB and 1 GB report. */
const MEMORY_MB = { coordinator: 1_800, worker: 900 }

/** Lists the changes to a machine. It is empty if the machine is as it should be. */
export function changesOf(plan: MachinePlan): string[] {
  return [
    ...plan.firewallRules.map((rule) => `run: ufw ${rule}`),
    ...softwareChanges(plan),
    ...membershipChanges(plan),
    ...configChanges(plan),
    ...systemdChanges(plan),
    ...(plan.closesPorts ? ["close programs' ports to other machines, with an nftables table"] : []),
    ...restartChanges(plan),
    ...roleChanges(plan),
  ]
}

function softwareChanges({ machine, packages, installsProgram }: MachinePlan): string[] {
  const { hasVault, installedVersion, nodeVersion } = machine
  const changesNodeJs = hasVault && nodeVersion !== undefined && major(nodeVersion) !== major(PINNED_NODE.version)
  const changes: string[] = []

  if (packages.length > 0) changes.push(`install the packages ${packages.join(', ')}`)
  if (machine.securityUpdates === 'pending')
    changes.push('turn on automatic security updates, which leave Docker and the node running')
  if (!installsProgram) return changes

  const replaced = installedVersion ? `, in place of ${installedVersion}` : ''
  changes.push(`install P2P Core ${VERSION} in /opt/p2p-core${replaced}`)
  if (changesNodeJs)
    changes.push(
      `replace Node.js ${nodeVersion} with ${PINNED_NODE.version}; afterwards, deploy apps with native addons again`,
    )
  return changes
}

/** Says how an empty machine becomes a node. */
function membershipChanges({ machine, nodeId, joins, succession }: MachinePlan): string[] {
  if (machine.hasVault) return []
  if (!succession) return [`write ${CONFIG_FILE}, and ${joins ? 'join' : 'create'} the cluster`]

  const labels = Object.entries(succession.labels ?? {}).map((label) => label.join('='))
  const withLabels = labels.length > 0 ? `, with the labels ${labels.join(', ')}` : ''
  return [
    `write ${CONFIG_FILE}, and ${joins ? 'join' : 'restore'} the cluster`,
    `take the place of the lost ${nodeId}${withLabels}`,
  ]
}

function configChanges({ machine, keys, changedKeys, addsDocker, addsS3Credentials }: MachinePlan): string[] {
  const changes: string[] = []
  if (changedKeys.length > 0) changes.push(`set ${changedKeys.join(' and ')} in ${CONFIG_FILE}`)

  const address = keys['public_address']
  const isAddressNew = !machine.hasVault || changedKeys.includes('public_address')
  if (typeof address === 'string' && isAddressNew)
    changes.push(`announce ${address}, to which ssh connects, as its public address`)

  if (addsDocker) changes.push('let the node use Docker, which is equivalent to root access')
  if (addsS3Credentials) changes.push('store your S3 credentials in /etc/p2p/secrets.env')
  return changes
}

function systemdChanges({ machine, installsUnit }: MachinePlan): string[] {
  // Installing the service also enables and starts it.
  if (installsUnit) return [machine.unit === undefined ? 'install the systemd service' : 'update the systemd service']

  const changes: string[] = []
  if (!machine.isEnabled) changes.push('start the node at boot')
  if (!machine.running) changes.push('start the node')
  return changes
}

/** Says whether a running node is restarted or reloaded. */
function restartChanges({ machine, restarts, packages, changedKeys }: MachinePlan): string[] {
  if (restarts) return ['restart the node, with its programs and containers']
  if (!machine.running) return []

  const changes: string[] = []
  if (packages.includes('docker.io') || packages.includes('bubblewrap'))
    changes.push('restart the node, with its programs and containers, once it has Docker or bubblewrap')
  if (machine.running.needsReload || changedKeys.length > 0 || packages.includes('postgresql'))
    changes.push('reload the node')
  return changes
}

function roleChanges({ becomesGateway, becomesCoordinator, isCoordinator, succession }: MachinePlan): string[] {
  const changes: string[] = []
  if (becomesGateway)
    changes.push(`make it a gateway ${succession?.isGateway ? 'with the same settings' : 'on ports 80 and 443'}`)
  if (becomesCoordinator) changes.push(`make it a ${isCoordinator ? 'coordinator' : 'voter'}`)
  return changes
}

/**
 * @param signIn describes the sign-in, if one is needed
 * @param ofData what existing data gets
 * @param databasesTo the new default for the backups of databases
 */
export function planText(
  { machines, lead, shared, isNewCluster }: SetupPlan,
  request: SetupRequest,
  {
    signIn,
    databasesTo,
    repairs = [],
    ofData = [],
  }: {
    ofData?: readonly string[]
    repairs?: readonly string[] | undefined
    signIn?: string | undefined
    databasesTo?: string | undefined
  },
): string {
  const lines = machines.flatMap((plan) => {
    const { destination, system, processor, memoryMb } = plan.machine
    const changes = changesOf(plan)
    return [
      `${destination}: ${plan.isCoordinator ? 'coordinator' : 'worker'} ${plan.nodeId} (${system.name}, ${processor}, ${memoryMb} MB)`,
      ...(changes.length > 0 ? changes : ['nothing to change']).map((change) => `  ${change}`),
    ]
  })
  lines.push('', ...repairs, `The coordinator's state is backed up to ${[shared.backup.to].flat().join(', ')}.`)
  const before = lead.machine.hasVault
    ? (lead.machine.settings?.['backup'] as Partial<SharedSettings['backup']>)
    : undefined
  const dropped = [before?.to ?? []].flat().filter((place) => ![shared.backup.to].flat().includes(place))
  if (dropped.length > 0) lines.push(`It is no longer backed up to ${dropped.join(', ')}.`)
  if (databasesTo !== undefined) lines.push(`New databases and volumes are backed up to ${databasesTo}.`)
  lines.push(...ofData)
  if (request.domain !== undefined) lines.push(`New projects get the host PROJECT.${request.domain}.`)
  if (request.acme && shared.acme) {
    const { directory } = shared.acme
    const [name, terms] =
      directory === LETS_ENCRYPT
        ? ["Let's Encrypt", 'Subscriber Agreement: https://letsencrypt.org/repository/']
        : [directory, 'terms of service.']
    lines.push(`Certificates come from ${name}, for ${request.acme.email}. By continuing, you accept its ${terms}`)
  }
  if (machines.some(({ firewallRules }) => firewallRules.length > 0))
    lines.push('To leave the firewall as it is, add --without ufw.')
  lines.push(...untestedSystemLines(machines))
  if (isNewCluster) lines.push("You get the cluster's recovery key once.")
  if (signIn !== undefined) lines.push(signIn)
  return textOf(lines)
}

/** Since 25.04, Ubuntu's AppArmor has stricter defaults, which affect both sandboxes and containers. */
function untestedSystemLines(machines: readonly MachinePlan[]): string[] {
  const untested = machines.filter(({ machine: { system } }) => system.id === 'ubuntu' && Number(system.version) >= 25)
  const byVersion = Map.groupBy(untested, ({ machine }) => machine.system.version)
  return Array.from(
    byVersion,
    ([version, some]) =>
      `Warning: P2P Core has never been tested on Ubuntu ${version} (${some.map(({ nodeId }) => nodeId).join(', ')}), whose AppArmor can keep PostgreSQL from starting in Docker. Ubuntu 24.04 or Debian 13 is recommended.`,
  )
}

interface Outcome {
  view: SetupClusterState
  url: string
  hasAlerts?: boolean
  /** The files to which secrets were written. */
  secretFiles: readonly string[]
  backupWarnings: readonly string[]
  repairTasks?: readonly string[]
  /** What has failed on the machines, or could not be tried. */
  probeTasks?: readonly string[]
  /** The coordinators to which this computer cannot connect. */
  outOfReach?: readonly MachinePlan[]
}

/** Says what no program can do for the user. */
export function summaryText(
  plan: SetupPlan,
  request: SetupRequest,
  { view, url, hasAlerts, secretFiles, repairTasks = [], probeTasks = [], backupWarnings, outOfReach = [] }: Outcome,
): string {
  const { machines, shared } = plan
  const names = (some: readonly MachinePlan[]): string => some.map(({ nodeId }) => nodeId).join(', ')
  const gateways = machines.filter(({ nodeId }) => view.gateways.includes(nodeId))
  const otherGateways = view.gateways.filter((id) => !gateways.some(({ nodeId }) => nodeId === id))
  const coordinators = machines.filter(({ isCoordinator }) => isCoordinator)
  const ports = (some: readonly MachinePlan[], portOf: (one: MachinePlan) => number): string =>
    [...new Set(some.map(portOf))].join(', ')
  const those = (isMeant: (one: MachinePlan) => boolean, text: (list: string) => string): string[] =>
    machines.some(isMeant) ? [text(names(machines.filter(isMeant)))] : []
  const profile = request.profile === 'default' ? '' : ` --profile ${request.profile}`
  const databasesTo = view.defaultBackups.settings?.to
  // After a restore, its own tasks say how the data returns.
  const data = request.restore === undefined ? (view.data ?? []) : []
  const lacking = lackingCopies(data).map(({ name }) => name)
  const tasks = [
    ...repairTasks,
    ...dataTasks(data, profile),
    ...probeTasks,
    ...view.nodes.flatMap(({ id, isAlive }) =>
      isAlive
        ? []
        : `${id} is offline. If it is lost, run setup again with an empty machine and --replace ${id}, or: p2p nodes remove ${id}${profile}`,
    ),
    ...secretFiles.map((file) => `Move the secret in ${file} to a safe place, and delete the file.`),
    ...(request.without.includes('ufw') ? machines : []).flatMap((one) =>
      firewallRulesOf(one, machines, view).map((rule) => `On ${one.nodeId}, run: sudo ufw ${rule}`),
    ),
    ...outOfReach.map(
      ({ nodeId, port }) =>
        `Let this computer reach port ${port} of ${nodeId}, or p2p will not work while ${nodeId} is the leader.`,
    ),
    ...machines.flatMap(({ nodeId, machine }) =>
      machine.missingPackages.length > 0
        ? `Install ${machine.missingPackages.join(', ')} on ${nodeId}, where apt could not find it, and run setup again.`
        : [],
    ),
    ...those(
      ({ addsDocker, machine }) =>
        !request.without.includes('docker') &&
        !machine.hasDocker &&
        !machine.missingPackages.includes('docker.io') &&
        (addsDocker || !machine.settings?.['container_engine']),
      (list) => `Start Docker on ${list}, and run setup again.`,
    ),
    ...those(
      ({ machine }) =>
        request.without.includes('nftables') &&
        !request.without.includes('docker') &&
        (machine.dockerVersion ?? Infinity) < DOCKER_PROTECTS_LOOPBACK,
      (list) =>
        `Upgrade Docker on ${list} to ${DOCKER_PROTECTS_LOOPBACK} or later, unless you trust the local network: it can reach the ports of containers.`,
    ),
    ...those(
      ({ machine }) => machine.securityUpdates === 'pending' || machine.securityUpdates === 'unavailable',
      (list) => `For automatic security updates, add the package unattended-upgrades on ${list}, where apt failed to.`,
    ),
    ...those(
      ({ machine }) => machine.securityUpdates === 'disabled',
      (list) => `Apply security updates on ${list} yourself: APT::Periodic in /etc/apt turns the automatic ones off.`,
    ),
    ...those(
      ({ machine }) => !machine.isClockSynchronised,
      (list) => `Synchronise the clock of ${list} with NTP: timedatectl set-ntp true`,
    ),
    ...those(
      ({ machine, isCoordinator }) => machine.memoryMb < MEMORY_MB[isCoordinator ? 'coordinator' : 'worker'],
      (list) => `Add memory to ${list}: a coordinator should have 2 GB, and a worker 1 GB.`,
    ),
    view.version !== VERSION &&
      `The cluster runs ${view.version}, and this p2p is ${VERSION}. Bring both to one release (see p2p upgrade), and run setup again.`,
    !shared.acme && 'For certificates that browsers trust, run setup again with --email ADDRESS.',
    shared.backup.to === LOCAL_BACKUPS &&
      "The coordinator's backups stay on its own disk, and would be lost with it. Run setup again with --backup-to, or with a second machine.",
    ...backupWarnings,
    databasesTo === undefined
      ? `Databases get no backups. Run setup again with --backup-to, or: p2p backups default --to DESTINATION${profile}`
      : request.backupTo !== undefined &&
        databasesTo !== settingsAt(request.backupTo).to &&
        `New databases and volumes are still backed up to ${databasesTo}. To change that: p2p backups default --to DESTINATION${profile}`,
    databasesTo !== undefined &&
      `After deploying a database, store its backup key outside the cluster: p2p backups key PROJECT${profile}`,
    view.defaultDomain === undefined &&
      `To give each new project an address, set a domain: p2p hosts default DOMAIN${profile}`,
    !hasAlerts && `To be notified of outages, add a working alert target: p2p alerts add${profile}`,
    `Add a second factor (p2p account totp${profile}), as the production checklist describes.`,
  ].filter((task) => typeof task === 'string')
  const lines = [
    lacking.length === 0
      ? `The cluster is ready at ${url}, and you are signed in as ${request.admin}.`
      : `The cluster runs at ${url}, and you are signed in as ${request.admin}. Copies of ${lacking.join(', ')} are still missing, so do not take a machine down. To follow them: p2p data check${profile}`,
    `Dashboard: ${url}/dashboard. Your browser warns about its certificate, which comes from the cluster's own CA.`,
    ...(request.replace
      ? []
      : [`Next, in your app's folder, run "p2p init --from ." and then "p2p deploy${profile}".`]),
    '',
    view.defaultDomain === undefined
      ? "DNS records to create for each of your sites' hostnames:"
      : `DNS records to create for *.${view.defaultDomain}, which covers all new projects, and for any other hostname:`,
    ...gateways.flatMap(({ nodeId, machine }) => recordsOf(machine).map((record) => `  ${record}  (${nodeId})`)),
    ...(otherGateways.length > 0 ? [`  and the addresses of ${otherGateways.join(', ')}`] : []),
    'Or let the cluster manage them: p2p zones add --help',
    '',
    'TCP ports that a firewall must allow:',
    `  80, 443 on ${view.gateways.join(', ')}, from everywhere`,
    `  ${ports(machines, ({ port }) => port)} on every machine, from the other machines and from the computers that use p2p`,
    '  8802 on every machine, from the coordinators',
    ...(view.coordinators.length > 1 ? [`  ${ports(coordinators, etcdPortOf)} between the coordinators`] : []),
    ...those(
      usesDocker,
      (list) =>
        `  ${USE_PORTS.first} to ${USE_PORTS.last} on ${list}, only from Docker's bridges (${DOCKER_BRIDGES}) on the same machine`,
    ),
    '',
    'Left for you:',
    ...tasks.map((task) => `  - ${task}`),
  ]
  return textOf(lines)
}

function recordsOf({ host, publicAddress = host, addresses }: Machine): string[] {
  const known = /^[\d.]+$|:/.test(publicAddress) ? [publicAddress, ...addresses] : addresses
  const typed = (address: string): string => `${address.includes(':') ? 'AAAA' : 'A   '}  ${address}`
  const found = [...new Set(known)].filter((address) => !isPrivateAddress(address))
  return found.length > 0 ? found.map(typed) : [`${typed(known[0] ?? host)}, or the public address that leads to it`]
}

/** Much of the text comes from the machines, so control characters are removed. */
function textOf(lines: readonly string[]): string {
  return lines.map((line) => `${line.split(' ').map(plain).join(' ')}\n`).join('')
}
