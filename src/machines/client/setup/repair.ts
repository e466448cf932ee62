import { connect } from 'node:tls'
import { type NodeIdentity, onlyUriOf, parseSpiffeId } from '../../../base/cluster/identity.ts'
import { isLoopback } from '../../../base/net/is-loopback.ts'
import { ENGINE_LABEL } from '../../../base/cluster/member.ts'
import type { Cluster } from './cluster.ts'
import type { Machine, Succession } from './machine.ts'
import type { SetupNeeds } from './connections.ts'

const CONNECT_MS_MAX = 4_000

/** What `--replace` or `--restore` adds to a setup. Every method can be repeated. */
export interface Repair {
  /** The machines that take the places of lost nodes. */
  successors: ReadonlyMap<Machine, Succession>
  /** Sentences for the plan. */
  lines: readonly string[]
  /** Set until the lead has been restored from it. */
  backup?: { name: string; bytes: Uint8Array; recoveryKey: string } | undefined
  /** Removes the lost nodes, so that their names are free. */
  beforeJoining(cluster: Cluster): Promise<void>
  /** Runs when all machines have their roles. @returns what is left for the user */
  finish(cluster: Cluster): Promise<string[]>
}

export interface LostNode {
  nodeId: string
  endpoints: readonly { host: string; port: number }[]
}

/** Pairs lost nodes with machines: by the note of an earlier run, then by address, then by hostname. The others stay unpaired. */
export function pairUp(nodes: readonly LostNode[], machines: readonly Machine[]): Map<string, Machine> {
  const isUnique = (host: string): boolean => nodes.filter((node) => hostsOf(node).includes(host)).length === 1
  const rules: ((node: LostNode, machine: Machine) => boolean)[] = [
    ({ nodeId }, { succession }) => succession?.nodeId === nodeId,
    (node, machine) => !machine.hasVault && hostsOf(node).some((host) => isUnique(host) && isAt(machine, host)),
    ({ nodeId }, { hasVault, hostname }) => !hasVault && hostname.toLowerCase().split('.')[0] === nodeId,
  ]
  const pairs = new Map<string, Machine>()
  const free = new Set(machines)
  for (const matches of rules) {
    for (const node of nodes.filter(({ nodeId }) => !pairs.has(nodeId))) {
      const machine = [...free].find((one) => matches(node, one))
      if (machine && free.delete(machine)) pairs.set(node.nodeId, machine)
    }
  }
  return pairs
}

function hostsOf({ endpoints }: LostNode): string[] {
  return endpoints.map(({ host }) => host)
}

function isAt({ host, addresses, publicAddress }: Machine, address: string): boolean {
  return [host, publicAddress, ...addresses].includes(address)
}

/** A node adds the label of its container engine itself. */
export function configuredLabels(labels: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(
    Object.entries(labels).filter(([name, value]) => name !== ENGINE_LABEL || !value.startsWith('linux/')),
  )
}

/** Parses a URL or `HOST:PORT`. The result is empty if it is invalid. */
export function endpointOf(address: string): { host: string; port: number }[] {
  const url = URL.parse(address.includes('://') ? address : `https://${address}`)
  return url ? [{ host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || 443) }] : []
}

/** Finds the nodes that still accept connections with a certificate of the cluster. It sends them nothing. */
export async function stillRunning(
  endpoints: LostNode['endpoints'],
  ca: string,
): Promise<(NodeIdentity & { host: string })[]> {
  const probes = endpoints
    .filter(({ host }) => !isLoopback(host))
    .map(async ({ host, port }) => {
      const socket = connect({ host, port, ca, checkServerIdentity: () => undefined })
      AbortSignal.timeout(CONNECT_MS_MAX).addEventListener('abort', () => socket.destroy())
      await new Promise((resolve) => socket.on('error', resolve).once('close', resolve).once('secureConnect', resolve))
      const uri = socket.authorized ? onlyUriOf(socket.getPeerCertificate().subjectaltname) : undefined
      socket.destroy()
      const identity = parseSpiffeId(uri ?? '')
      return identity ? { ...identity, host } : []
    })
  const found = (await Promise.all(probes)).flat()
  return found.filter((one) => one === found.find(({ nodeId }) => nodeId === one.nodeId))
}

export async function listDirectory({ connectionOf }: SetupNeeds, machine: Machine, path: string): Promise<string[]> {
  const facts = await connectionOf(machine).step('list_directory', { path })
  return facts.get('names')?.split('\n').filter(Boolean) ?? []
}
