export interface DataKind {
  /** `files` is a service's own data directory. */
  kind: 'database' | 'bucket' | 'volume' | 'files'
  /** Set for a database that can be backed up continuously. */
  hasLog?: boolean
}

/** Returns the command that gives data its backups. @param to omitted for the default destination */
export function backupCommand({ name }: { name: string }, to?: string): string {
  const command = `p2p backups set ${name}`
  return to === undefined ? command : `${command} --to ${to}`
}
