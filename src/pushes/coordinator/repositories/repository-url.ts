import { DeployError } from '../../../base/errors.ts'
import { isLoopback } from '../../../base/net/is-loopback.ts'

const EXAMPLES = 'git@github.com:team/shop.git or https://github.com/team/shop.git'
const LOOKS_LIKE_TOKEN = /^(gh[a-z]_|github_pat_|gl[a-z]{1,4}t-|AT[A-Z]{2})|\w{32}/

/**
 * Parses the URL of a repository or forge. `user@host:path` becomes an `ssh:` URL. Errors never repeat the text, which may hold a password.
 * @param token allows a user name in an HTTPS URL. Without one, that name may itself be a token
 * @throws {DeployError} P2P_DEPLOY_INVALID
 */
export function parseRepositoryUrl(text: string, token?: string): URL {
  const invalid = (cause: string): DeployError => new DeployError('P2P_DEPLOY_INVALID', `The URL ${cause}`)
  const [, server, path] = /^([\w.-]+@[\w.-]+):(.+)$/.exec(text) ?? []
  const url = URL.parse(server ? `ssh://${server}/${path}` : text)
  const isName = (name: string): boolean => token !== undefined && name !== token && !LOOKS_LIKE_TOKEN.test(name)
  if (url && (url.password !== '' || (url.username !== '' && url.protocol !== 'ssh:' && !isName(url.username))))
    throw invalid(
      'contains credentials. Remove them, and pass a token with --token. The URL may then keep the user name of that token',
    )
  // Git and this parser must agree on the server, and nothing may look like an option of ssh.
  const isPlain =
    /^(\w[\w.-]*@[\w.-]+:|(https?|ssh|git):\/\/(\w(?:[\w.+-]|%2[Bb]|%40)*@)?[\w.:[\]-]+(\/|$))[\w.~%+/-]*$/.test(text)
  if (!url || !isPlain || !/^[\w[]/.test(url.hostname)) throw invalid(`is not valid. Use one such as ${EXAMPLES}`)
  if (url.protocol !== 'ssh:' && url.protocol !== 'https:' && !isLoopback(url.hostname))
    throw invalid(`uses ${url.protocol}//, which is not encrypted. Use SSH or HTTPS, such as ${EXAMPLES}`)
  return url
}

/** Returns the user name with which a token signs in. Most forges ignore it, but GitLab's deploy tokens and Bitbucket's tokens need their own. */
export function userOf(url: string): string {
  return decodeURIComponent(URL.parse(url)?.username ?? '') || 'x-token-auth'
}

export function withoutUser(url: string): string {
  return url.replace(/^(https?:\/\/)[^/]*@/, '$1')
}
