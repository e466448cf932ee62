import { isLoopback } from '../net/is-loopback.ts'
import type { NodeId } from './identity.ts'
import { isOnline, type Member, type NodeRecord } from './member.ts'

/** Lists the online nodes that would survive the loss of a node's machine. Nodes with the same addresses share a machine. */
export function onOtherMachines(members: readonly Member[], nodeId: NodeId): NodeRecord[] {
  const own = members.find(({ record }) => record.nodeId === nodeId)
  if (!own) return []

  const machine = machineOf(own.record)
  return members.flatMap((member) => (isOnline(member) && machineOf(member.record) !== machine ? member.record : []))
}

function machineOf({ addresses }: NodeRecord): string {
  const hosts = addresses.map((address) => address.replace(/:\d+$/, ''))
  return hosts
    .filter((host) => !isLoopback(host.replace(/^\[|\]$/g, '')))
    .sort()
    .join()
}
