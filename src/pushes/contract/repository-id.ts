/**
 * Identifies a repository by its server and path, such as `github.com/team/shop`, so that its SSH and HTTPS URLs compare equal.
 * Unlike `remoteName`, which names the source of a deploy, it ignores the case of the path and repeated slashes. The
 * results of both are stored, so neither can adopt the rules of the other.
 * @param url has been validated
 */
export function repositoryIdOf(url: string): string {
  const parsed = URL.parse(url) ?? URL.parse(`ssh://${url.replace(':', '/')}`)
  if (!parsed) return url

  const path = parsed.pathname.split('/').filter(Boolean).join('/')
  return `${parsed.hostname}/${path}`.toLowerCase().replace(/\.git$/, '')
}
