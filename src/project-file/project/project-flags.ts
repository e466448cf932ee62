import { usageError } from '../../base/errors.ts'
import type { UserRole } from '../../base/cluster/identity.ts'
import type { PackFlags } from '../service/check-options.ts'

export type ProjectFlags = PackFlags & {
  url?: string
  profile?: string
  yes?: boolean
  skipRehearsal?: boolean
  merge?: string[]
  login?: UserRole | 'none'
}

/** The flags that mean something for every kind of project. The others describe a single service. */
const COMMON_FLAGS =
  'name label grant pull platform force yes emptyVolumes intended skipRehearsal reason deadline healthyFor prune preview detach output url profile'

/** @throws {CliError} P2P_CLI_USAGE if a flag describes a single service */
export function refuseServiceFlags(flags: ProjectFlags, allowed: readonly string[], kind: string): void {
  const known = [...COMMON_FLAGS.split(' '), ...allowed]
  const isAccepted = ([name, value]: [string, unknown]): boolean =>
    known.includes(name) || (name === 'job' && Boolean(value)) || (name === 'check' && value === false)
  const [flag] = Object.entries(flags).find((entry) => !isAccepted(entry)) ?? []
  if (flag === undefined) return
  const written = flag === 'job' ? `no-${flag}` : flag.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
  throw usageError(`--${written} cannot be used with ${kind}. Configure each service in the file`)
}
