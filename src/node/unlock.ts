/** How to unlock a node's vault: with the configured key file or with a secret. */
export type Unlock =
  { kind: 'plot' } | { kind: 'password'; password: string } | { kind: 'recovery'; recoveryKey: string }
