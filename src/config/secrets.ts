/** Secrets. They come from the environment, never from the configuration file. */
export interface NodeSecrets {
  /** P2P_PASSWORD: a password that is used instead of the key file to unlock the vault. */
  readonly password: string | undefined
  /** P2P_JOIN_TOKEN: lets a new worker join the cluster. */
  readonly joinToken: string | undefined
  /** P2P_RECOVERY_KEY: unlocks the vault if the key file or password is lost. */
  readonly recoveryKey: string | undefined
  /** P2P_OTLP_HEADERS: headers of each request to the OpenTelemetry collector, `Name=value,Name=value`. */
  readonly otlpHeaders: string | undefined
}

export type Environment = Readonly<Record<string, string | undefined>>

/** Reads the secrets from the environment. An empty variable counts as absent. */
export function secretsFrom(environment: Environment): NodeSecrets {
  return Object.freeze({
    password: environment.P2P_PASSWORD || undefined,
    joinToken: environment.P2P_JOIN_TOKEN?.trim() || undefined,
    recoveryKey: environment.P2P_RECOVERY_KEY?.trim() || undefined,
    otlpHeaders: environment.P2P_OTLP_HEADERS?.trim() || undefined,
  })
}
