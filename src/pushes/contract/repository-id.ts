/**
 * Identifies a repository by its server and path, such as `github.com/team/shop`, so that its SSH and HTTPS URLs compare equal.
 * @param url has been validated
 */
export function repositoryIdOf(url: string): string {
  const parsed = URL.parse(url) ?? URL.parse(`ssh://${url.replace(':', '/')}`)
  if (!parsed) return url

  const path = parsed.pathname.split('/').filter(Boolean).join('/')
  return `${parsed.hostname}/${path}`.toLowerCase().replace(/\.git$/, '')
}
