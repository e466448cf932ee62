import { Buffer } from 'node:buffer'
import { ConfigError, RpcError } from '../../base/errors.ts'
import { type Logger, silentLogger } from '../../base/logging/log.ts'
import type { NodeConfig } from '../../config/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { createFetchJson, createOidc, type Oidc } from '../../access/coordinator/index.ts'

type Provider = NonNullable<NodeConfig['oidc']>

/**
 * Fetches the provider's discovery document, which is the first step of a sign-in.
 * @throws {ConfigError} P2P_CONFIG_INVALID, or {RpcError} P2P_AUTH_OIDC_UNAVAILABLE if the provider cannot be used
 */
export async function tryOidcProvider(provider: Provider): Promise<void> {
  const login = await createOidcLogin(provider, silentLogger, () => undefined)
  await login.begin('https://localhost/')
}

/** @throws {ConfigError} P2P_CONFIG_INVALID if `oidc.ca_file` cannot be read */
export async function createOidcLogin(
  { caFile, clientSecret, clientSecretName, ...options }: Provider,
  log: Logger,
  secretValue: (name: string) => string | undefined,
): Promise<Oidc> {
  const read = async (path: string): Promise<string> => {
    try {
      return Buffer.from(await files.readFile(path)).toString()
    } catch (error) {
      throw new ConfigError('P2P_CONFIG_INVALID', `oidc.ca_file: cannot read ${path}`, { path }, { cause: error })
    }
  }
  const ca = caFile === undefined ? undefined : await read(caFile)
  /** Reads the secret on every sign-in, so that a new value takes effect immediately. */
  const secret = (): string | undefined => {
    if (clientSecretName === undefined) return clientSecret
    const value = secretValue(clientSecretName)
    if (value !== undefined) return value
    const message = `The OpenID Connect client secret is not set. Set it with: p2p secrets set ${clientSecretName}`
    throw new RpcError('P2P_AUTH_OIDC_UNAVAILABLE', message, { name: clientSecretName })
  }
  return createOidc({ clock, random, log, fetchJson: createFetchJson({ ca }) }, { ...options, clientSecret: secret })
}
