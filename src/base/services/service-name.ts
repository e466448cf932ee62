/** 1 to 63 letters, digits, `_` or `-`, starting with a letter. Excludes names that are forbidden as keys in messages. */
const NAME = /^(?!constructor$|prototype$)[A-Za-z][A-Za-z0-9_-]{0,62}$/

/**
 * Where a service's code runs. `process`: its own Node.js process (default). `thread`: a worker thread of the node. `inline`: the node's main
 * thread, so a fault affects the node. `exec`: any program; it has no methods. `container`: a program from a container image.
 */
export const SERVICE_KINDS = ['process', 'thread', 'inline', 'exec', 'container'] as const
export type ServiceKind = (typeof SERVICE_KINDS)[number]

/** Whether services of this kind run a program, which has no methods, rather than TypeScript code. */
export function runsProgram(kind: ServiceKind): boolean {
  return kind === 'exec' || kind === 'container'
}

export function isServiceName(name: string): boolean {
  return NAME.test(name)
}

/** A node's gossip record does not say which services are built in, so they are identified by name. */
const BUILT_IN: ReadonlySet<string> = new Set([
  'artifacts',
  'deploy_agent',
  'gateway',
  'log_collector',
  'metrics_dashboard',
  'metrics_reporter',
  'orchestrator',
  'program',
  'system',
  'update_manager',
  'upgrades',
])

export function isBuiltInService(name: string): boolean {
  return BUILT_IN.has(name)
}

/** Whether a node makes its own calls under this name. No deployed service may have it, because the name grants access to built-in methods. */
export function isReservedName(name: string): boolean {
  return BUILT_IN.has(name) || name === 'trust' || name === 'front_door'
}

/** Derives a valid service name from a string: `Jürgens Seite` becomes `Jurgens-Seite`. @returns undefined if that is not possible */
export function nearServiceName(text: string): string | undefined {
  const near = text
    .normalize('NFKD')
    .replaceAll(/\p{M}/gu, '')
    .replaceAll(/[^A-Za-z0-9_]+/g, '-')
    .replaceAll(/^[^A-Za-z]+|-+$/g, '')
    .slice(0, 63)
  return isServiceName(near) ? near : undefined
}
