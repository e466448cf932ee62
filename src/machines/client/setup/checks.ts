import type { Architecture } from '../../../base/system/architecture.ts'
import { plain } from '../../../client/terminal/style.ts'
import { configurationOfUnit } from '../system-service/systemd-unit.ts'
import type { SetupClusterState } from './cluster.ts'
import { CONFIG_FILE, DATA_DIRECTORY, type Machine, NEW_CLUSTER } from './machine.ts'
import { changedConfig, configMistake } from './node-settings.ts'

export const ARCHITECTURES: Readonly<Record<string, Architecture>> = { x86_64: 'x64', aarch64: 'arm64' }
const OLDEST_VERSIONS: Readonly<Record<string, number>> = { debian: 12, ubuntu: 24.04 }
const CLOCK_OFFSET_S_MAX = 30
/** What a machine with 512 MB reports. */
const MEMORY_MB_MIN = 430
const REMOVE_NODE = `run "sudo p2p service uninstall --purge" there, which deletes the node's data, and delete ${CONFIG_FILE}`

/** Returns the reasons why machines cannot run a node at all, each with its fix. */
export function systemProblems(machines: readonly Machine[]): string[] {
  return machines.flatMap((machine) => {
    const { destination, system, processor, clockOffsetS, memoryMb } = machine
    const isSupported = Number(system.version) >= (OLDEST_VERSIONS[system.id] ?? Infinity)
    if (!isSupported || !system.hasSystemd || !ARCHITECTURES[processor]) {
      const found = plain(`${system.name} on ${processor}${system.hasSystemd ? '' : ' without systemd'}`)
      return `${destination} runs ${found}, which is not supported. Use Debian 12, Ubuntu 24.04 or later, on x64 or arm64 with systemd, or add the machine with "p2p token create"`
    }
    const twin = machines.find(({ identity }) => identity === machine.identity) as Machine
    if (twin !== machine)
      return `${twin.destination} and ${destination} are the same machine, named twice. Name each machine once`
    const problems: string[] = []
    if (Math.abs(clockOffsetS) > CLOCK_OFFSET_S_MAX) {
      const offset = `${Math.abs(clockOffsetS)} s ${clockOffsetS > 0 ? 'ahead of' : 'behind'}`
      problems.push(
        `The clock of ${destination} is ${offset} this computer's. Run "timedatectl set-ntp true" on the one that is wrong`,
      )
    }
    if (!machine.hasVault && memoryMb < MEMORY_MB_MIN)
      problems.push(`${destination} has only ${memoryMb} MB of memory. Use a machine with 1 GB or more`)
    return problems
  })
}

/**
 * Returns the mistakes in the config files, as they would be after setup. One in the lead's file is reported alone, because the others copy it.
 * @param keysOf returns the keys that setup sets on a machine
 */
export function configProblems(
  machines: readonly Machine[],
  lead: Machine,
  keysOf: (machine: Machine) => Record<string, unknown>,
): string[] {
  const problemsOf = (machine: Machine): string[] => {
    const after = machine.hasVault ? configMistake(changedConfig(machine, keysOf(machine))) : undefined
    if (after === undefined) return []
    // Only the present text has the line numbers that the user sees.
    const mistake = configMistake(machine.configText ?? '') ?? after
    return [`Correct the config file of ${machine.destination}, with which its node could not start: ${plain(mistake)}`]
  }
  const own = problemsOf(lead)
  return own.length > 0 ? own : machines.flatMap(problemsOf)
}

/**
 * Returns the machine that coordinates the cluster, or that will create it.
 * @param signedIn the ID of the cluster to which this computer is signed in
 */
export function leadOf(machines: readonly Machine[], signedIn: string | undefined): Machine {
  const first = machines[0] as Machine
  const coordinators = machines.filter(({ operator, hasVault }) => operator && hasVault)
  // The first machine may have been reinstalled.
  const found = machines.map(clusterOf).find((one) => one !== undefined)
  const id = coordinators.some((one) => clusterOf(one) === signedIn) ? signedIn : found
  const own = coordinators.filter((one) => clusterOf(one) === id)
  return own.find(({ running }) => running) ?? own[0] ?? first
}

/** Returns the ID of the cluster to which a machine is known to belong. */
export function clusterOf({ hasVault, operator, marker }: Machine): string | undefined {
  return hasVault ? (operator?.cluster ?? marker) : undefined
}

/**
 * Returns the reasons why setup must leave machines alone: they hold a node that is not of the lead's cluster, or that setup cannot maintain.
 * @param known.signedIn the ID of the cluster to which this computer is signed in
 * @param known.restores the ID of the cluster that is being restored
 */
export function ownershipProblems(
  machines: readonly Machine[],
  lead: Machine,
  known: { view: SetupClusterState | undefined; signedIn: string | undefined; restores?: string | undefined },
): string[] {
  return machines.flatMap((machine) => {
    const problem =
      installationProblem(machine) ??
      (machine === lead ? leadProblem(lead, known.signedIn) : memberProblem(machine, lead, known))
    return problem === undefined ? [] : `${machine.destination} ${problem}`
  })
}

function installationProblem(machine: Machine): string | undefined {
  const { unit, hasVault, configText, settings, marker, hasDebianPackage } = machine
  if (hasDebianPackage && !hasVault)
    return 'has the Debian package of P2P Core. Remove it with "apt purge p2p-core", or add the machine with "p2p token create"'
  const isElsewhere = settings !== undefined && settings['state_directory'] !== `${DATA_DIRECTORY}/state`
  if (isElsewhere || (unit !== undefined && configurationOfUnit(unit) !== CONFIG_FILE))
    return 'has a node that was installed by hand, and may belong to another cluster. Leave the machine out, or uninstall that node first'
  const mistake = hasVault && !settings && configText ? configMistake(configText) : undefined
  if (mistake !== undefined)
    return `has a config file with which its node could not start. Correct it: ${plain(mistake)}`
  if (hasVault && typeof settings?.['node_id'] !== 'string')
    return `has a node's data in ${DATA_DIRECTORY}, but ${CONFIG_FILE} is missing, invalid or has no node_id. Repair that file, or move the data away`
  if (!hasVault && configText !== undefined && marker === undefined)
    return `already has ${CONFIG_FILE}, perhaps for another cluster. Delete that file to set up the machine from scratch`
  return undefined
}

function leadProblem(lead: Machine, signedIn: string | undefined): string | undefined {
  if (!lead.hasVault || lead.marker === NEW_CLUSTER) return undefined
  if (!lead.operator) return lead.succession?.restore ? undefined : workerProblem(lead)
  if (lead.marker !== undefined || lead.operator.cluster === signedIn) return undefined
  return `belongs to another cluster, ${plain(lead.operator.cluster)}, which setup did not create. To maintain it with setup, sign in to it first with "p2p login"`
}

function memberProblem(
  machine: Machine,
  lead: Machine,
  { view, restores }: { view: SetupClusterState | undefined; restores?: string | undefined },
): string | undefined {
  if (!machine.hasVault) return undefined
  const cluster = clusterOf(machine)
  if (restores !== undefined && (cluster ?? restores) === restores) return undefined
  if (!lead.operator && lead.marker !== NEW_CLUSTER) return workerProblem(machine)
  // The join command does not record the cluster on the machine.
  const isMember =
    cluster === undefined
      ? view?.nodes.some(
          ({ id, address }) =>
            id === machine.settings?.['node_id'] && [machine.host, ...machine.addresses].includes(address),
        )
      : cluster !== NEW_CLUSTER && cluster === clusterOf(lead)
  if (isMember) return undefined
  if (cluster === undefined && lead.hasVault && !view)
    return `has a node, whose cluster cannot be checked while a coordinator is stopped. Run setup without this machine first`
  const name = cluster === undefined || cluster === NEW_CLUSTER ? '' : `, ${plain(cluster)}`
  return `belongs to another cluster${name}. To add machines to that cluster, leave out those of other clusters. To reuse this machine, ${REMOVE_NODE}`
}

function workerProblem({ settings }: Machine): string {
  const source = `node:${plain(String(settings?.['node_id']))}`
  return `already belongs to a cluster, as a worker. Name a coordinator of that cluster too. If it has none left, name an empty machine and add --restore with the place of its backups, such as ${source}`
}

/** Says why `--replace` has no cluster to work on. */
export function noClusterText(lead: Machine): string {
  return lead.operator
    ? '--replace needs a running cluster, but its coordinators are stopped. To start them, run setup with only their machines'
    : '--replace needs a surviving coordinator, so name its machine too. If all coordinators are lost, use --restore SOURCE instead'
}

export function noQuorumText({ destination }: Machine): string {
  return `The cluster has no leader, which needs a majority of its coordinators. If they are only stopped, name their machines too. If they are lost, first recover the cluster on ${destination}: see "p2p coordinators recover --help"`
}
