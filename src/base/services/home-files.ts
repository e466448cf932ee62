/** Where a program's home is in its data directory, once it holds more than caches. See ADR 114. */
export const KEPT_HOME = '.p2p-home'

/** What tools download or build again when it is missing. Moves and backups leave these paths of a data directory out. */
export const HOME_CACHES: readonly string[] = [
  '.cache',
  '.npm',
  '.node-gyp',
  '.pnpm-store',
  '.local/share/pnpm/store',
  '.yarn/berry/cache',
  '.bun/install/cache',
  '.gradle/caches',
  '.m2/repository',
  '.cargo/registry',
  '.nuget/packages',
  'go/pkg/mod',
].map((path) => `${KEPT_HOME}/${path}`)

/** Says that a program's home is not part of its data directory, and how to protect it. @param entry the name of a file in it */
export function homeFilesText(service: string, entry: string, nodeId = 'this node'): string {
  return `${service} keeps files such as ~/${entry} in its home folder on ${nodeId}, which is neither moved nor backed up. ${homeFilesFix(service)}`
}

export function homeFilesFix(service: string): string {
  return `To change that, deploy a new version of it. If that does not help, add "volumes: [${service.slice(0, 58)}-home:~]" to the service in p2p.yaml. If they are disposable, set "data: ephemeral"`
}
