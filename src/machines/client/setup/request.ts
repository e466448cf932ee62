/** The programs that setup installs or configures, by the names that `--without` takes. */
export const PROGRAMS = [
  'docker',
  'restic',
  'bubblewrap',
  'git',
  'compilers',
  'nftables',
  'postgresql',
  'ufw',
  'security-updates',
] as const

/** What the user has asked for. */
export interface SetupRequest {
  without: readonly (typeof PROGRAMS)[number][]
  /** Undefined leaves the number to the size of the cluster. */
  coordinators: number | undefined
  /** The `acme` key of the coordinators. */
  acme: { directory: string | undefined; email: string } | undefined
  /** The default domain. Undefined keeps the current one. */
  domain?: string | undefined
  backupTo: string | undefined
  /** Environment variables with S3 credentials, for the coordinators. */
  s3Credentials: Readonly<Record<string, string>>
  /** The lost nodes whose places empty machines take. */
  replace?: readonly string[] | undefined
  /** Whether to replace them even if data without a backup is lost. */
  withoutData?: boolean | undefined
  /** Where the backups are from which the cluster is restored. */
  restore?: string | undefined
  admin: string
  profile: string
}

export function hasS3Credentials({ s3Credentials }: SetupRequest): boolean {
  return 'AWS_ACCESS_KEY_ID' in s3Credentials && 'AWS_SECRET_ACCESS_KEY' in s3Credentials
}
