import { randomUUID } from 'node:crypto'
import { connect } from 'node:net'
import { isLoopback } from '../../../base/net/is-loopback.ts'
import { formatAddress, isHost } from '../../../config/index.ts'
import type { Machine } from './machine.ts'
import { etcdPortOf, type SetupPlan } from './plan.ts'
import type { MachinePlan } from './plan-machine.ts'
import type { SshConnection } from './ssh.ts'

const CONNECT_MS_MAX = 5_000
const ADDRESSES_MAX = 8

export interface Reach {
  /** The `HOST:PORT` at which each new machine reaches the lead. */
  leadAddresses: Map<Machine, string>
  problems: string[]
}

/** A connection that the cluster needs. One of the hosts is enough. */
interface Link {
  from: MachinePlan
  to: MachinePlan
  hosts: string[]
  port: number
}

/**
 * Checks that this computer and the new machines reach the lead, and that future coordinators reach each other. A machine listens on its free
 * ports meanwhile and answers with a random text, so neither a firewall's rejection nor another machine with the same address passes.
 * @param closed the machines whose firewall has yet to be opened, to which nothing is tried
 */
export async function checkReach(
  plan: SetupPlan,
  connectionOf: (machine: Machine) => SshConnection,
  closed: readonly MachinePlan[],
): Promise<Reach> {
  const { lead, machines } = plan
  const links = linksOf(plan).filter(({ to }) => !closed.includes(to))
  const answers = new Map<string, string>()
  const keyOf = (to: MachinePlan, port: number): string => `${to.nodeId} ${port}`
  await Promise.all(
    machines.map(async (to) => {
      const wanted = [
        ...(to === lead ? [lead.port] : []),
        ...links.flatMap((link) => (link.to === to ? link.port : [])),
      ]
      // A node that has just started may have taken its port since the inspection, or be about to.
      const isTaken = (port: number): boolean =>
        to.machine.ports.has(port) || (to.machine.running !== undefined && port === to.port)
      const ports = [...new Set(wanted)].filter((port) => !isTaken(port))
      if (ports.length === 0 || closed.includes(to)) return
      const answer = randomUUID()
      for (const port of ports) answers.set(keyOf(to, port), answer)
      await connectionOf(to.machine).step('listen', { ports: ports.join(' '), answer })
    }),
  )
  const reach: Reach = { leadAddresses: new Map(), problems: [] }
  const probe = async (from: MachinePlan): Promise<void> => {
    const own = links.filter((link) => link.from === from)
    if (own.length === 0) return
    const targets = own.flatMap(({ to, hosts, port }) =>
      hosts.map((host) => `${host} ${port} ${answers.get(keyOf(to, port)) ?? ''}`),
    )
    const facts = await connectionOf(from.machine).step('probe', { targets: targets.join('\n') })
    for (const { to, hosts, port } of own) {
      const host = hosts.find((one) => facts.has(`reached:${one}:${port}`))
      if (host === undefined) {
        const other = to === lead && port === lead.port ? '' : ', or use --coordinators 1'
        reach.problems.push(
          `${from.machine.destination} cannot reach port ${port} of ${to.machine.destination} (tried ${hosts.join(', ') || 'no address'}). ${firewallAdvice(to, port)}${other}`,
        )
      } else if (to === lead && port === lead.port) reach.leadAddresses.set(from.machine, formatAddress(host, port))
    }
  }
  const probeFromHere = async (): Promise<void> => {
    const { host, destination } = lead.machine
    if (closed.includes(lead) || (await answersAt(host, lead.port, answers.get(keyOf(lead, lead.port))))) return
    reach.problems.push(
      `This computer cannot reach port ${lead.port} of ${destination} at ${host}, which p2p needs for every command. ${firewallAdvice(lead, lead.port)}, or use a VPN`,
    )
  }
  const listening = machines.filter((to) => [...answers.keys()].some((key) => key.startsWith(`${to.nodeId} `)))
  try {
    await Promise.all([probeFromHere(), ...machines.map(probe)])
  } finally {
    await Promise.allSettled(listening.map(({ machine }) => connectionOf(machine).step('listen', { ports: '' })))
  }
  return reach
}

/** Returns the running coordinators that this computer could not use after a failover. */
export async function coordinatorsOutOfReach({ machines }: SetupPlan): Promise<MachinePlan[]> {
  const coordinators = machines.filter(({ isCoordinator }) => isCoordinator)
  const answers = await Promise.all(coordinators.map(({ machine, port }) => answersAt(machine.host, port, undefined)))
  return coordinators.filter((_, index) => !answers[index])
}

function firewallAdvice({ machine }: MachinePlan, port: number): string {
  return machine.ufwRules === undefined
    ? 'Allow it in the firewall'
    : `Allow it in your provider's firewall and in ufw ("sudo ufw allow ${port}/tcp" there admits everyone)`
}

function linksOf({ lead, machines }: SetupPlan): Link[] {
  const link = (from: MachinePlan, to: MachinePlan, port: number, names: string[]): Link => {
    // An address that both machines have, such as that of Docker's bridge, leads each of them to itself.
    const hosts = [...new Set([...names, ...to.machine.addresses])].filter(
      (host) => isHost(host) && !isLoopback(host) && !from.machine.addresses.includes(host),
    )
    return { from, to, port, hosts: hosts.slice(0, ADDRESSES_MAX) }
  }
  const coordinators = machines.filter(({ isCoordinator }) => isCoordinator)
  const pairs = coordinators.flatMap((from) =>
    coordinators.flatMap((to) =>
      from !== to && (from.becomesCoordinator || to.becomesCoordinator) ? { from, to } : [],
    ),
  )
  return [
    ...machines.flatMap((from) =>
      from !== lead && !from.machine.hasVault ? link(from, lead, lead.port, [lead.machine.host]) : [],
    ),
    ...pairs.map(({ from, to }) => link(from, to, etcdPortOf(to), [])),
  ]
}

/** @param answer undefined if a node listens there */
function answersAt(host: string, port: number, answer: string | undefined): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, signal: AbortSignal.timeout(CONNECT_MS_MAX) })
    const end = (isReached: boolean): void => {
      resolve(isReached)
      socket.destroy()
    }
    if (answer === undefined) socket.once('connect', () => end(true))
    socket.once('data', (data) => end(data.toString().trim() === answer))
    socket.on('error', () => {}).once('close', () => end(false))
  })
}
