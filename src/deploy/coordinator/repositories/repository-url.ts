import { DeployError } from '../../../base/errors.ts'
import { isLoopback } from '../../../base/is-loopback.ts'

const EXAMPLES = 'git@github.com:team/shop.git or https://github.com/team/shop.git'

/**
 * Parses the URL of a repository or forge. `user@host:path` becomes an `ssh:` URL. Errors never repeat the text, which may hold a password.
 * @throws {DeployError} P2P_DEPLOY_INVALID
 */
export function parseRepositoryUrl(text: string): URL {
  const invalid = (cause: string): DeployError => new DeployError('P2P_DEPLOY_INVALID', `The URL ${cause}`)
  const [, server, path] = /^([\w.-]+@[\w.-]+):(.+)$/.exec(text) ?? []
  const url = URL.parse(server ? `ssh://${server}/${path}` : text)
  if (url && (url.password !== '' || (url.username !== '' && url.protocol !== 'ssh:')))
    throw invalid('contains credentials. Remove them, and pass a token with --token')
  // Git and this parser must agree on the server, and nothing may look like an option of ssh.
  const isPlain = /^(\w[\w.-]*@[\w.-]+:|(https?|ssh|git):\/\/(\w[\w.-]*@)?[\w.:[\]-]+(\/|$))[\w.~%+/-]*$/.test(text)
  if (!url || !isPlain || !/^[\w[]/.test(url.hostname)) throw invalid(`is not valid. Use one such as ${EXAMPLES}`)
  if (url.protocol !== 'ssh:' && url.protocol !== 'https:' && !isLoopback(url.hostname))
    throw invalid(`uses ${url.protocol}//, which is not encrypted. Use SSH or HTTPS, such as ${EXAMPLES}`)
  return url
}
