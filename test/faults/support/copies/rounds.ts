/* Generates what happens to a database with copies. It starts nothing, so that a quick test can check what it produces. */
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { pick } from '../../../support/generated-projects.ts'

/**
 * `off`: the machine stops. `silent`: its copy stops responding. `strain`: the copy may go on working. `instant`: the fault is over at once,
 * so nothing can happen during it.
 */
export const EFFECTS = {
  'power cut': 'off',
  'emptied disk': 'off',
  'clean shutdown': 'off',
  'shutdown of all machines': 'off',
  partition: 'silent',
  'one-way partition': 'silent',
  'frozen machine': 'silent',
  'frozen server': 'silent',
  'slow link': 'strain',
  'small disk': 'strain',
  'full disk': 'strain',
  'crashed server': 'instant',
} as const

export type FaultName = keyof typeof EFFECTS

export interface Step {
  fault: FaultName
  /** The copy whose machine it affects, counted when the round begins. 0 is the primary. */
  target: number | 'leader'
  delayMs: number
  /** Whether the round goes on before the cluster has had time to react. */
  isBrief: boolean
}

export interface Round {
  /** Each fault starts while the earlier ones last. */
  steps: Step[]
  /** Selects an operation that runs meanwhile, from 0 to 1. */
  operation?: number | undefined
  repairsLastFirst: boolean
}

const DURING_OPERATIONS: FaultName[] = [
  'power cut',
  'emptied disk',
  'partition',
  'one-way partition',
  'frozen machine',
  'frozen server',
  'full disk',
]
const FIRST: FaultName[] = [
  'power cut',
  'emptied disk',
  'clean shutdown',
  'partition',
  'slow link',
  'small disk',
  'full disk',
]
const SECOND: FaultName[] = [...FIRST, 'crashed server', 'shutdown of all machines']

/** Added to the seed, so that each kind of database gets other faults, and the default seed gives it those that it is most likely to fail. */
export const SEED_OFFSETS = { postgres: 808_786, redis: 847_762, valkey: 311_651 }

/** One fault in each round, often during an operation. */
export function singleFaults(seed: number, count: number): Round[] {
  const random = new SimulatedRandom(seed)
  return Array.from({ length: count }, () => {
    const step = stepOf(random, DURING_OPERATIONS, [0, 0, 0, 1, 2, 'leader'])
    return {
      steps: [{ ...step, isBrief: step.isBrief || step.fault === 'full disk' }],
      operation: random.float() < 0.4 ? random.float() : undefined,
      repairsLastFirst: false,
    }
  })
}

/** Two faults in each round. Sometimes the primary's server crashes between them, which makes Redis count its offsets from the start. */
export function overlappingFaults(seed: number, count: number): Round[] {
  const random = new SimulatedRandom(seed)
  return Array.from({ length: count }, () => {
    const first = stepOf(random, FIRST, [0, 1, 2])
    let second = first
    while (!canFollow(first, second)) second = stepOf(random, SECOND, [0, 0, 1, 2])
    const hasCrash = first.target !== 0 && second.fault !== 'crashed server' && random.float() < 0.3
    const crash = hasCrash ? [{ ...stepOf(random, ['crashed server'], [0]), isBrief: false }] : []
    return { steps: [first, ...crash, second], repairsLastFirst: random.float() < 0.5 }
  })
}

function stepOf(random: SimulatedRandom, faults: FaultName[], targets: Step['target'][]): Step {
  return {
    fault: pick(random, faults),
    target: pick(random, targets),
    delayMs: Math.round(random.float() * 3_000),
    isBrief: random.float() < 0.3,
  }
}

function canFollow(first: Step, second: Step): boolean {
  if (first.target !== second.target || second.fault === 'shutdown of all machines') return true
  const resizesTwice = [first, second].every(({ fault }) => fault === 'small disk' || fault === 'full disk')
  return EFFECTS[first.fault] !== 'off' && first.fault !== second.fault && !resizesTwice
}
