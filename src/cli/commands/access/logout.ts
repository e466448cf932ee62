import type { Command } from '@commander-js/extra-typings'
import { codeOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import type { ActionWrapper, FlagsOf } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { LeaderFinder } from '../../../client/session/leader-finder.ts'
import { DEFAULT_PROFILE, type Login, readLogin, removeLogin } from '../../../client/session/sign-in/login-file.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  logoutCommand(command).action(wrap(logout))
}

const logoutCommand = (command: Command) => command.option('--profile <name>', 'profile to sign out of')

/** `p2p logout` */
async function logout(cli: CliContext, flags: FlagsOf<typeof logoutCommand>): Promise<void> {
  const profile = flags.profile ?? DEFAULT_PROFILE
  const stored = readLogin(cli, profile)
  if (stored && !stored.is_program && Math.max(stored.expires_at_ms, stored.session_ends_at_ms ?? 0) > cli.wallMs())
    await revoke(cli, profile, stored)
  const wasKnown = removeLogin(cli, profile)
  cli.stderr.write(wasKnown ? 'Signed out\n' : 'Not signed in\n')
}

/** Revokes the login's token. If that fails, warns that the token stays valid until it expires. */
async function revoke(cli: CliContext, profile: string, stored: Login): Promise<void> {
  const { url, ca_certificate: caCertificate, access_token: accessToken, refresh_token } = stored
  try {
    // The refresh token identifies the session even after the access token has expired.
    const session = refresh_token === undefined ? {} : { body: { refresh_token } }
    await new LeaderFinder(cli, { url, profile }).call({ caCertificate, accessToken }, 'POST /auth/revoke', {
      ...session,
    })
  } catch (error) {
    if (codeOf(error)?.startsWith('P2P_AUTH_TOKEN_')) return
    const end = relativeTime(stored.expires_at_ms, cli.wallMs())
    cli.stderr.write(`warning: could not revoke the token at ${stored.url}. It remains valid until it expires ${end}\n`)
  }
}
