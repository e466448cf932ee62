export interface DataKind {
  /** `files` is a service's own data directory. */
  kind: 'database' | 'bucket' | 'volume' | 'files'
  /** Set for a database that can be backed up continuously. */
  hasLog?: boolean
}

/** Returns the command that gives data the best backups that suit it. @param to omitted for the default destination */
export function backupCommand({ name, kind, hasLog }: DataKind & { name: string }, to?: string): string {
  const command = `p2p backups set ${name}`
  if (to === undefined) return command
  if (hasLog) return `${command} --to ${to} --continuous`
  return kind === 'volume' ? `${command} --to ${to} --live` : `${command} --to ${to}`
}
