import type { Gateway } from './contract/gateway-admin.ts'

/**
 * Returns the HTTPS port suffix for URLs, such as `:8443`. The suffix is empty if the port is 443, or if the gateway is behind a proxy (which
 * is assumed to use port 443).
 */
export function httpsPortOf(gateway: Gateway): string {
  return gateway.httpsPort === 443 || isBehindProxy(gateway) ? '' : `:${gateway.httpsPort}`
}

/** Whether clients reach the gateway through an HTTP proxy or a TCP load balancer. */
export function isBehindProxy({ trustedProxies, proxyProtocol }: Gateway): boolean {
  return trustedProxies.length > 0 || proxyProtocol !== undefined
}

/** @param isCertified whether the name has or will get a certificate that clients trust. An HTTP proxy is assumed to have one */
export function originAt(gateway: Gateway | undefined, name: string, isCertified: boolean): string {
  if (!gateway) return `${isCertified ? 'https' : 'http'}://${name}`
  if (isCertified || gateway.trustedProxies.length > 0) return `https://${name}${httpsPortOf(gateway)}`
  return gateway.httpPort === 80 || isBehindProxy(gateway) ? `http://${name}` : `http://${name}:${gateway.httpPort}`
}
