import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../contract/deployment.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { labelsOf, type PlanNode } from './plan-node.ts'
import { countedText } from '../../base/cluster/limit-use.ts'
import { PlanRoom } from './plan-room.ts'

const MB = 1_048_576
/** Cores are counted in thousandths, so that sums are exact. */
const MILLI = 1_000
/** Minimum load attributed to an instance when ranking nodes. Not used to decide whether an instance fits. */
const LIGHT = { millicores: 100, bytes: 64 * MB }

/**
 * Extra load that is attributed to a coordinator so that it is chosen last. A coordinator has its own work to do, and every node depends on
 * it.
 */
const COORDINATOR_LOAD = 1

/** The resources that an instance uses on a node. */
type Needs = Pick<Deployment, 'service' | 'reserve' | 'ports'>

/** The owner of a port: a service or the node itself. */
export interface PortHolder {
  nodeId: NodeId
  service: string | undefined
}

/** The ports in use on one machine. All nodes on that machine share the table. */
export type PortTable = Map<number, PortHolder>

/** Tracks the resources that are reserved on a node. */
export class NodeCapacity {
  readonly node: PlanNode
  readonly plan: PlanRoom
  readonly #ports: PortTable
  readonly #labels: Readonly<Record<string, string>>
  readonly #millicores: number
  #usedMillicores = 0
  #usedBytes = 0
  #loadMillicores = 0
  #loadBytes = 0

  constructor(node: PlanNode, ports: PortTable = new Map()) {
    this.node = node
    this.plan = new PlanRoom(node)
    this.#ports = ports
    this.#labels = labelsOf(node)
    this.#millicores = Math.floor(node.capacity.cpus * MILLI)
    if (node.port !== undefined) ports.set(node.port, { nodeId: node.nodeId, service: undefined })
  }

  label(name: string): string | undefined {
    return ownValue(this.#labels, name)
  }

  /** Lists the required labels that are missing or have a different value on this node. */
  missingLabels(required: Readonly<Record<string, string>>): string[] {
    const missing: string[] = []
    for (const name in required) if (this.#labels[name] !== required[name]) missing.push(`${name}=${required[name]}`)
    return missing
  }

  hasLabels(required: Readonly<Record<string, string>>): boolean {
    for (const name in required) if (this.#labels[name] !== required[name]) return false
    return true
  }

  /** Only a complete deployment is also checked against the room in the node's plan. */
  fits(needs: Needs | Deployment): boolean {
    if ('artifact' in needs && this.plan.exceededBy([needs])) return false

    const { cpus, memoryMb } = needs.reserve
    // A service that reserves nothing fits everywhere, even on an overbooked node.
    return (
      (cpus === 0 || this.#usedMillicores + Math.ceil(cpus * MILLI) <= this.#millicores) &&
      (memoryMb === 0 || this.#usedBytes + memoryMb * MB <= this.node.capacity.memoryBytes) &&
      this.takenPort(needs) === undefined
    )
  }

  /** Finds one of the service's ports that is already in use. */
  takenPort({ ports = [] }: Needs): (PortHolder & { port: number }) | undefined {
    for (const port of ports) {
      const holder = this.#ports.get(port)
      if (holder) return { port, ...holder }
    }
    return undefined
  }

  take(deployment: Deployment, sign: 1 | -1 = 1): void {
    const { service, reserve, ports = [] } = deployment
    const { cpus, memoryMb } = reserve
    this.plan.add(deployment)

    const millicores = Math.ceil(cpus * MILLI)
    const bytes = memoryMb * MB
    this.#usedMillicores += sign * millicores
    this.#usedBytes += sign * bytes
    this.#loadMillicores += sign * Math.max(millicores, LIGHT.millicores)
    this.#loadBytes += sign * Math.max(bytes, LIGHT.bytes)
    const { nodeId } = this.node
    for (const port of ports) {
      const holder = this.#ports.get(port)
      if (sign > 0 && !holder) this.#ports.set(port, { nodeId, service })
      else if (sign < 0 && holder?.service === service && holder.nodeId === nodeId) this.#ports.delete(port)
    }
  }

  /** The higher of CPU and memory utilisation; 1 means full. */
  get load(): number {
    const own = this.node.role === 'coordinator' ? COORDINATOR_LOAD : 0
    const cpu = this.#loadMillicores / Math.max(this.#millicores, 1)
    return own + Math.max(cpu, this.#loadBytes / Math.max(this.node.capacity.memoryBytes, 1))
  }

  /** Describes the resources that the node lacks for another instance: `256 MB of memory (it needs 512, 256 free)`. */
  lack(deployment: Deployment): string[] {
    const { cpus, memoryMb } = deployment.reserve
    const freeMillicores = Math.max(0, this.#millicores - this.#usedMillicores)
    const freeMb = Math.max(0, Math.floor((this.node.capacity.memoryBytes - this.#usedBytes) / MB))
    const lacks: string[] = []
    if (cpus > 0 && freeMillicores < cpus * MILLI) {
      lacks.push(
        `${formatAmount(cpus - freeMillicores / MILLI)} cores (it needs ${cpus}, ${formatAmount(freeMillicores / MILLI)} free)`,
      )
    }
    if (memoryMb > 0 && freeMb < memoryMb) {
      lacks.push(`${formatAmount(memoryMb - freeMb)} MB of memory (it needs ${memoryMb}, ${freeMb} free)`)
    }
    const limit = this.plan.exceededBy([deployment])
    if (limit) lacks.push(`room for another service (its limit is ${countedText(limit, limit.max)})`)
    return lacks
  }
}

function formatAmount(value: number): string {
  return String(Math.round(value * MILLI) / MILLI)
}
