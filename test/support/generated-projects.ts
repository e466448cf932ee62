/* Generates the projects and histories of the tests that compare `p2p nodes check` with the loss of a machine. */
import { type Random, randomInt } from '../../src/base/random.ts'

export interface GeneratedService {
  key: string
  count: number
  /** The part of a machine's memory that each instance reserves. */
  memoryShare: number
  isDatabase?: boolean
  hasVolume?: boolean
  isJob?: boolean
  isSingleton?: boolean
  /** How it needs the service `db`. */
  needsDatabase?: 'uses' | 'depends-on' | undefined
}

export interface GeneratedProject {
  name: string
  services: GeneratedService[]
  hasPreview: boolean
}

export const HISTORY_STEPS = ['drain', 'move', 'remove project', 'remove node'] as const

export function pick<Item>(random: Random, items: readonly Item[]): Item {
  return items[randomInt(random, items.length)] as Item
}

export function generateProject(random: Random, name: string): GeneratedProject {
  const chance = (percent: number): boolean => randomInt(random, 100) < percent
  const hasDatabase = chance(70)
  const hasVolume = chance(50)
  const app = (key: string): GeneratedService => ({
    key,
    count: 1,
    memoryShare: pick(random, [0, 0, 0.2, 0.45, 0.6]),
    hasVolume: hasVolume && (key === 'web' || chance(60)),
    needsDatabase: hasDatabase ? pick(random, ['uses', 'uses', 'depends-on', undefined] as const) : undefined,
  })
  const database = (key: string): GeneratedService => ({
    key,
    count: 1,
    memoryShare: pick(random, [0, 0.2]),
    isDatabase: true,
  })
  const services = [
    hasDatabase && database('db'),
    chance(30) && database('cache'),
    { ...app('web'), count: pick(random, [1, 2]) },
    chance(60) && { ...app('worker'), isSingleton: chance(40) },
    chance(50) && { ...app('job'), isJob: true, memoryShare: 0 },
  ].flatMap((service) => service || [])
  // The services of a volume must fit on one machine.
  for (const service of services) if (service.hasVolume) service.memoryShare = Math.min(service.memoryShare, 0.2)
  return { name, services, hasPreview: chance(50) }
}

/** Each instance needs a machine of its own, so that production and previews compete for the remaining machines. */
export function generateLargeProject(random: Random, name: string): GeneratedProject {
  return { name, services: [{ key: 'web', count: 1, memoryShare: pick(random, [0.55, 0.6]) }], hasPreview: true }
}

/** Returns the commands in a piece of advice that change something, each as its arguments. */
export function advisedCommands(text: string): string[][] {
  const commands = [...text.matchAll(/\bp2p (.+?)(?=[,;")]|\.\s|\.?$| to | and | or )/gm)].map(([, line = '']) => line)
  const reads =
    /^(why|logs|status|services|jobs|volumes|events|nodes check)\b|^(backups|data)( \S+)?$|^(coordinators|nodes)$/
  return commands.filter((line) => !reads.test(line)).map((line) => line.split(' '))
}
