import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Amounts } from '../../contract/project-limits.ts'
import { Records } from '../records.ts'

const LIMITS = 'deploy/limits/'

export interface LimitRecord {
  limits: Amounts
  /** The use when a limit was set below it. Nothing is restarted for staying there. */
  tolerated: Amounts
  /** Set until all nodes have said what the project used when its memory was limited. */
  isUnmeasured?: true | undefined
}

/** The limits of all projects, held in the control store and in memory. They may precede a project, and outlive it. */
export class LimitStore extends Records<LimitRecord> {
  constructor(store: ControlStore) {
    super(store, LIMITS)
  }

  override set(project: string, record: LimitRecord): Promise<void> {
    return Object.keys(record.limits).length === 0 ? this.delete(project) : super.set(project, record)
  }
}

/** The use of a running app varies, so it may exceed what is tolerated by this factor. */
const HEADROOM = 1.25

/** Returns the most that a project may use before anything is done about it. */
export function ceilingsOf({ limits, tolerated }: LimitRecord): Amounts {
  const { memoryMb } = tolerated
  return { ...limits, ...tolerated, ...(memoryMb !== undefined && { memoryMb: Math.ceil(memoryMb * HEADROOM) }) }
}
