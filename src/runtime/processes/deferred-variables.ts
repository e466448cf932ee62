import { MARK_VARIABLE } from './orphan-reaper.ts'

const CARRIER = 'P2P_V'
/** Bash refuses to assign these, but inherits them. None of them affects how a program is loaded or confined. */
const READ_ONLY = new Set(['UID', 'EUID', 'PPID'])

/** A command with the variables to start it with. */
interface Launch {
  command: readonly string[]
  env: Readonly<Record<string, string>>
}

/**
 * Hides a service's variables from the programs that set up its confinement. Those programs run with the node's privileges, so a variable such
 * as `LD_PRELOAD` or `PATH` would let the service run code before it is confined. Each variable travels under a neutral name, and a shell
 * restores it as the last step. The shell uses only builtins, so no value appears in the arguments of a process.
 */
export function deferVariables({ command, env }: Launch): Launch {
  const variables = Object.entries(env).filter(([name]) => name !== MARK_VARIABLE)
  const inherited = variables.filter(([name]) => READ_ONLY.has(name))
  const carriers = variables
    .filter(([name]) => !READ_ONLY.has(name))
    .map(([name, value], index) => [`${CARRIER}${index}`, `${name}=${value}`] as const)
  // Only Linux has such programs.
  if (process.platform !== 'linux' || carriers.length === 0) return { command, env }
  const names = carriers.map(([name]) => name)
  const script = `export ${names.map((name) => `"$${name}"`).join(' ')} && unset ${names.join(' ')} && exec "$@"`
  return { command: ['/bin/sh', '-c', script, 'sh', ...command], env: Object.fromEntries([...inherited, ...carriers]) }
}
