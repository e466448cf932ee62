import type { ExternalHosts } from '../../base/net/external-hosts.ts'

/** What a registry's client needs from its program, which is the CLI, a push or the leader. */
export interface RegistryContext {
  readonly environment: Readonly<Record<string, string | undefined>>
  /** If set, logins come from these secrets of a project, and not from Docker's configuration file. */
  readonly pushVariables?: { prefix: string; values: Readonly<Record<string, string>> }
  readonly homeDirectory: string
  readonly workingDirectory: string
  /** If set, every request must go to the internet, also after a redirect. */
  readonly external?: Pick<ExternalHosts, 'lookupFor'> | undefined
  readonly stderr: { write(text: string): unknown }
  wallMs(): number
  readonly pause: (durationMs: number, signal: AbortSignal) => Promise<void>
}
