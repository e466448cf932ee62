import { CliError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { isServiceAccountToken } from '../../client/session/sign-in/sign-in-by-token.ts'

/** The only token that a message of `p2p mcp` may advise. With another, an agent that has a shell could deploy without approval. */
export const CREATE_AGENT_TOKEN = 'p2p users add NAME --program agent --project PROJECT'

const TOKEN_FIX = `Start the agent with P2P_AGENT_TOKEN set to the token from "${CREATE_AGENT_TOKEN}"`
/** `$NAME`, `${NAME}`, `${env:NAME}` or `%NAME%`. */
const UNEXPANDED = /^[$%]/

/**
 * Returns a context that signs in only with the agent's token, and hides it from the programs that commands start.
 * @throws {CliError} P2P_CLI_NOT_LOGGED_IN
 */
export function withAgentToken(cli: CliContext): CliContext {
  const variable = tokenVariable(cli)
  const missing = ['P2P_URL', variable, 'P2P_FINGERPRINT'].filter((name) => !cli.environment[name]?.trim())
  if (missing.length > 0) throw notSignedIn(`Empty or not set: ${missing.join(', ')}`)

  const token = cli.environment[variable]?.trim() ?? ''
  if (UNEXPANDED.test(token))
    throw notSignedIn(`${variable} refers to a variable that the agent's client did not expand`)
  if (!isServiceAccountToken(token)) throw notSignedIn(`${variable} is not a service account token`)

  const { P2P_TOKEN: _token, P2P_AGENT_TOKEN: _agentToken, ...environment } = cli.environment
  return { ...cli, environment, token, tokenSource: { variable, fix: TOKEN_FIX } }
}

/** A configuration may give each of several servers its own P2P_TOKEN, so that takes precedence, unless it only stands for P2P_AGENT_TOKEN. */
function tokenVariable({ environment }: CliContext): string {
  const value = environment.P2P_TOKEN?.trim() ?? ''
  const isReference = UNEXPANDED.test(value) && /\bP2P_AGENT_TOKEN\b/.test(value)
  const isAgentToken = value === environment.P2P_AGENT_TOKEN?.trim()
  return value === '' || isReference || isAgentToken ? 'P2P_AGENT_TOKEN' : 'P2P_TOKEN'
}

function notSignedIn(cause: string): CliError {
  const message = `${cause}. p2p mcp never uses your own login. Configure the client with "p2p mcp --setup CLIENT". ${TOKEN_FIX}`
  return new CliError('P2P_CLI_NOT_LOGGED_IN', message)
}
