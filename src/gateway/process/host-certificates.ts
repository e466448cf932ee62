import { Socket } from 'node:net'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { HostCertificate } from '../contract/gateway-admin.ts'

/** TLS contexts by hostname. */
export class HostCertificates {
  readonly #contexts = new Map<string, SecureContext>()

  constructor(certificates: readonly HostCertificate[], log: Logger) {
    for (const { name, chainPem, keyPem } of certificates) {
      try {
        this.#contexts.set(name, withAlpn(createSecureContext({ cert: chainPem, key: keyPem })))
      } catch (error) {
        // One bad certificate must not affect the other hosts.
        log.error('Failed to load host certificate', { host: name, reason: messageOf(error) })
      }
    }
  }

  /**
   * Returns the TLS context for a hostname.
   * @param name the hostname in lower case
   */
  contextFor(name: string): SecureContext | undefined {
    return this.#contexts.get(name) ?? this.#contexts.get(`*${name.slice(name.indexOf('.'))}`)
  }
}

/**
 * Enables ALPN on a host's TLS context. This is needed because, after a HelloRetryRequest, OpenSSL negotiates the protocol with the host's
 * context instead of the server's. Node.js enables ALPN on a context only when a server socket is created with that context.
 */
function withAlpn(secureContext: SecureContext): SecureContext {
  new TLSSocket(new Socket(), { isServer: true, secureContext, ALPNProtocols: ['h2', 'http/1.1'] }).destroy()
  return secureContext
}
