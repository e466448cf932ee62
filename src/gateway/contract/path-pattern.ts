const SEGMENTS_MAX = 6
const SEGMENT_CHARACTERS_MAX = 32

const END_OF_PATH = /[?#;]/
/** A number, a UUID, a hash, a token or an email address, but not `v2` or `oauth2`. */
const IDENTIFIER = /^\d+(\.|$)|\d\D*\d\D*\d|[@=&%]|[A-Z].*[A-Z].*[A-Z].*[A-Z].*[A-Z]/
const ASSET = /\.(m?js|css|map|png|jpe?g|gif|svg|webp|avif|ico|woff2?|ttf|mp[34]|webm|pdf)$/

/** Returns the path of a URL without its query, and with placeholders for what identifies a record or a file. */
export function pathPattern(url: string): string {
  const end = url.search(END_OF_PATH)
  const path = end === -1 ? url : url.slice(0, end)
  let pattern = ''
  for (let at = 0, count = 0; at < path.length - 1; count++) {
    if (count === SEGMENTS_MAX) return `${pattern}/**`
    const next = path.indexOf('/', at + 1)
    const segment = path.slice(at + 1, (at = next === -1 ? path.length : next))
    const asset = next === -1 && ASSET.exec(segment)
    if (asset) pattern += `/*${asset[0]}`
    else pattern += segment.length > SEGMENT_CHARACTERS_MAX || IDENTIFIER.test(segment) ? '/:id' : `/${segment}`
  }
  return pattern || '/'
}
