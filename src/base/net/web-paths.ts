/* How gateways treat addresses. The page check must do the same. */

/** Encodes a host's path as clients send it, with non-ASCII characters percent-encoded. */
export function encodePath(path: string): string {
  return path.replace(/[^!-~]+/g, (text) => encodeURIComponent(text.toWellFormed()))
}

/** The wildcard that matches a name; empty for a name without a dot. */
export function wildcardOf(name: string): string {
  const dotAt = name.indexOf('.')
  return dotAt === -1 ? '' : `*${name.slice(dotAt)}`
}

/**
 * Converts a redirect to the instance's own port on localhost into a relative URL, because frameworks build absolute URLs from their listening
 * address. Redirects to other ports are left alone, because CLI tools receive sign-in callbacks on `localhost`.
 */
export function ownPath(location: string, port: string): string {
  const [, found, path] = /^https?:\/\/(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\]):(\d+)(.*)$/.exec(location) ?? []
  if (found !== port || path === undefined) return location
  return path.startsWith('/') ? path : `/${path}`
}
