import { VERSION } from '../../base/version.ts'
import { VERSION_HEADER } from '../../base/version-floor.ts'

/**
 * Returns the Content-Security-Policy for a page. The policy allows scripts, styles and requests only from the page's own origin, plus data:
 * URLs for images. `connect-src` also covers WebSockets (CSP 3 section 6.7.2.8).
 * @param styles the allowed stylesheet sources
 */
export function pagePolicy(styles = "'self'"): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    `style-src ${styles}`,
    "img-src 'self' data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; ')
}

/**
 * Headers sent with every response. They stop a browser from caching or framing the response, guessing its content type, or loading other
 * resources for it. HTML pages set their own Content-Security-Policy.
 */
export const SECURITY_HEADERS: Readonly<Record<string, string>> = {
  'cache-control': 'no-store',
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
}

/** Headers sent with every response to an authenticated caller. They let the `p2p` CLI detect when it is older than the cluster. */
export const VERSION_HEADERS: Readonly<Record<string, string>> = { [VERSION_HEADER]: VERSION }
