import type { Command } from '@commander-js/extra-typings'
import type { ApiAccount } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, descriptorOption, type FlagsOf, subcommand, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { facts, show } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { userPassword } from '../../../client/session/sign-in/new-password.ts'
import { grantText } from '../../../base/cluster/identity.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(showAccount))
  setUpTotpCommand(command).action(wrap(setUpTotp))
}

/** `p2p account` */
async function showAccount(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const account = await session.call('GET /auth/account')
  await show(cli, flags.output, account, () => {
    const { name, is_user: isUser, has_code: hasCode, passkeys, sessions } = account
    const role = plain(grantText(account))
    if (!isUser) return facts(cli, [['Signed in as', `${plain(name)}, ${role} (not a user account)`]])
    const nowMs = cli.wallMs()
    const formatLastUse = (atMs: number | undefined): string =>
      atMs === undefined ? 'never used' : `used ${relativeTime(atMs, nowMs)}`
    return facts(cli, [
      ['Signed in as', `${plain(name)}, ${role}`],
      ['Second factor', hasCode ? 'on' : 'off (enable it with "p2p account totp")'],
      ...passkeys.map(({ label, host: where, used_at_ms: atMs }): [string, string] => [
        'Passkey',
        `${plain(label)}, at ${where}, ${formatLastUse(atMs)}`,
      ]),
      ['Sessions', String(sessions.length)],
    ])
  })
}

const setUpTotpCommand = (command: Command) =>
  subcommand(command, 'totp', 'Set up an authenticator app as your second factor').addOption(
    descriptorOption('--password-fd <n>', 'read your password from this file descriptor'),
  )

/** `p2p account totp`. Writes only the recovery codes to stdout. */
async function setUpTotp(cli: CliContext, flags: FlagsOf<typeof setUpTotpCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { name, has_code: hasCode } = await accountOfUser(session)
  if (hasCode) throw usageError(`${name} already has a second factor. Turn it off in the dashboard settings first`)
  const password = await userPassword(cli, `Password for ${name}`, { descriptor: flags.passwordFd, isNew: false })
  const started = await session.call('POST /auth/totp', { body: { password } })
  const { renderUnicodeCompact } = await import('uqr')
  cli.stderr.write('Scan this QR code with your authenticator app, or enter the key manually (time-based):\n\n')
  cli.stderr.write(`${onDarkBackground(cli, renderUnicodeCompact(started.address, { border: 2 }))}\n`)
  cli.stderr.write(`Key: ${(started.secret.match(/.{1,4}/g) ?? []).join(' ')}\n\n`)
  const code = (await askSecret(cli, 'Authenticator code')).replaceAll(' ', '')
  const confirmed = await session.call('PUT /auth/totp', { body: { code } })
  cli.stderr.write(
    'Second factor enabled. Save these recovery codes. Each works once, and they will not be shown again:\n',
  )
  cli.output.write(`${confirmed.recovery_codes.join('\n')}\n`)
}

async function accountOfUser(session: Session): Promise<ApiAccount> {
  const account = await session.call('GET /auth/account')
  if (account.is_user) return account
  throw usageError('The operator credential cannot have a second factor. Sign in as a user: p2p login --name NAME')
}

/** Renders a QR code in light colours on a dark background, whatever the terminal's theme, so that cameras can scan it. */
function onDarkBackground(cli: CliContext, code: string): string {
  const style = styler(cli.stderr, cli.environment)
  return code
    .split('\n')
    .map((line) => style(['whiteBright', 'bgBlack'], line))
    .join('\n')
}
