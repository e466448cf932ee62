/** Browsers show these in viewers of their own, which do not work in a sandbox and cannot reach the site. */
const HAS_OWN_VIEWER = /^(application\/(pdf|mp4)|video\/(mp4|webm|ogg|quicktime)|audio\/[\w-]+)$/
/** Even without scripts, a page could imitate the site's sign-in. */
const IS_PAGE = /html|xml|xsl|message\/|multipart\//i

/** Returns the response headers that make an uploaded file of this content type harmless in a browser. */
export function uploadHeaders(type: string): Record<string, string> {
  const headers: Record<string, string> = { 'x-content-type-options': 'nosniff' }
  if (!HAS_OWN_VIEWER.test(type)) headers['content-security-policy'] = 'sandbox'
  if (IS_PAGE.test(type)) headers['content-disposition'] = 'attachment'
  return headers
}
