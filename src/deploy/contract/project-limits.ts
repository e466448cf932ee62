import type { Internal } from '../../base/json/field-names.ts'
import { plural } from '../../base/text/plural.ts'
import type * as schemas from './limit-schemas.ts'

export type LimitsStatus = Internal<typeof schemas.LIMITS_STATUS>
export type Amounts = LimitsStatus['limits']
export type Resource = keyof Amounts
/** Null lifts a limit, and an omitted one is kept. */
export type LimitsChange = Internal<typeof schemas.LIMITS_CHANGE>

/** How each resource is named, in the order in which they are shown. */
export const RESOURCES = [
  { resource: 'memoryMb', field: 'memory_mb', title: 'Memory', noun: 'memory', flag: '--memory MB' },
  { resource: 'cpus', field: 'cpus', title: 'CPU', noun: 'CPU', flag: '--cpus CORES' },
  { resource: 'instances', field: 'instances', title: 'Instances', noun: 'instance', flag: '--instances COUNT' },
  { resource: 'diskMb', field: 'disk_mb', title: 'Disk', noun: 'disk', flag: '--disk MB' },
] as const

export function amountText(resource: Resource, amount: number): string {
  if (resource === 'cpus') return plural(amount, 'core')
  return resource === 'instances' ? plural(amount, 'instance') : `${amount} MB`
}

/** A project that is over a limit, or whose instance was recently restarted for that reason. */
export interface Excess {
  project: string
  resource: Resource
  title: string
  detail: string
  remedy: string
  /** The service that uses the most. */
  service: string | undefined
}

/** What an admin allows a project and its previews to use; leader only. */
export interface ProjectLimits {
  has(project: string): boolean
  /** @throws {DeployError} P2P_DEPLOY_INVALID for a preview */
  status(project: string): Promise<LimitsStatus>
  /** Stops nothing. @throws {DeployError} like `status` */
  change(project: string, change: LimitsChange, by: string): Promise<LimitsStatus>
  excesses(): Excess[]
}
