import { type Command, Option } from '@commander-js/extra-typings'
import { codeOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, descriptorOption, type FlagsOf } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { callRoute } from '../../../client/session/api-client.ts'
import { requireFloor } from '../../../client/session/require-floor.ts'
import { checkedUrl } from '../../../client/session/checked-url.ts'
import { chooseCredentialFile } from '../../../client/session/sign-in/credential-file.ts'
import {
  DEFAULT_PROFILE,
  type Login,
  profileFiles,
  readLogin,
  writeLogin,
} from '../../../client/session/sign-in/login-file.ts'
import { loginLink } from '../../../client/session/sign-in/login-link.ts'
import { signInByName } from '../../../client/session/sign-in/sign-in-by-name.ts'
import { signInByToken } from '../../../client/session/sign-in/sign-in-by-token.ts'
import { signIn } from '../../../client/session/sign-in/sign-in.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  loginCommand(command).action(wrap(login))
}

type LoginFlags = FlagsOf<typeof loginCommand>

const loginCommand = (command: Command) =>
  command
    .argument('[url]')
    .option('--name <name>', 'sign in as this user; prompts for the password (env: P2P_USER_PASSWORD)')
    .addOption(descriptorOption('--password-fd <n>', 'read the password from this file descriptor'))
    .option('--token-file <file>', 'sign in as a service account with the token in this file')
    .option('--fingerprint <hex>', 'cluster CA fingerprint, to verify the coordinator on first sign-in')
    .option('--ca-file <file>', 'cluster root certificate, as an alternative to --fingerprint')
    .option('--credential-file <file>', "the coordinator's operator.json (default: search ./data)")
    .option('--profile <name>', 'save the login under this profile name')
    .addOption(
      new Option('--link', 'print a single-use dashboard sign-in link instead of signing in').conflicts('name'),
    )
    .addHelpText(
      'after',
      `
Without --name or --token-file, p2p uses the operator credential in the coordinator's
<state_directory>/operator.json, which only the user running the coordinator can read.

Examples:
  p2p login                                       on the coordinator's machine, as its user
  p2p login https://10.0.0.5:8001 --name ada --fingerprint 3f0a…
  p2p login https://10.0.0.5:8001 --token-file /run/secrets/p2p --fingerprint 3f0a…
`,
    )

/** `p2p login [URL]`. With `--link`, prints a dashboard link and stores no login. */
async function login(cli: CliContext, url: string | undefined, flags: LoginFlags): Promise<void> {
  if (flags.link) return printLink(cli, checkedUrl(url ?? cli.environment.P2P_URL), flags)
  const profile = flags.profile ?? DEFAULT_PROFILE
  // Validate the profile name before requesting a token.
  profileFiles(cli, profile)
  const requested = checkedUrl(url ?? cli.environment.P2P_URL)
  const { name, tokenFile } = flags
  const created =
    tokenFile !== undefined
      ? await signInByToken(cli, requested, { ...flags, tokenFile, profile })
      : name === undefined
        ? await signIn(cli, await chooseCredentialFile(cli, flags.credentialFile), { url: requested, profile })
        : await signInByName(cli, requested, { ...flags, name, profile })
  const target = { url: created.url, caCertificate: created.ca_certificate, accessToken: created.access_token }
  await requireFloor((route) => callRoute(target, route))

  const files = writeLogin(cli, profile, { ...created, is_supported: true })
  const more = profile === DEFAULT_PROFILE ? '' : ` --profile ${profile}`
  const rights = created.program === undefined ? created.role : `${created.program} token`
  const who = created.name === undefined ? rights : `${created.name}, ${rights}`
  // In Windows PowerShell, `curl` is an alias of Invoke-WebRequest.
  const curl = cli.platform === 'win32' ? 'curl.exe' : 'curl'
  cli.stderr.write(`Signed in to cluster ${created.cluster} at ${created.url} as ${who}; ${expiryText(created, cli.wallMs())}
Try:
  p2p nodes${more}
  ${curl} -K ${quote(files.curl)} ${quote(`${created.url}/cluster/nodes`)}
`)
}

/** Only the operator credential can create a link that signs in. A user gets the address of the sign-in page instead. */
async function printLink(cli: CliContext, url: string | undefined, flags: LoginFlags): Promise<void> {
  let file: string
  try {
    file = await chooseCredentialFile(cli, flags.credentialFile)
  } catch (error) {
    const saved = codeOf(error) === 'P2P_CLI_NOT_LOGGED_IN' && readLogin(cli, flags.profile ?? DEFAULT_PROFILE)
    if (!saved || saved.is_program) throw error
    if (saved.refresh_token !== undefined) {
      cli.output.write(`${url ?? saved.url}/dashboard\n`)
      cli.stderr.write(
        `Open it in a browser, and sign in as ${saved.name}. A link without a password can only be created on a coordinator.\n`,
      )
      return
    }
    file = saved.credential_file
  }
  cli.output.write(`${await loginLink(file, url, cli)}\n`)
  cli.stderr.write('Open the link in a browser. It works once and expires in 10 minutes.\n')
}

/**
 * Describes when the login expires. The CLI refreshes its access token automatically, but curl can only use the token that was last written to
 * its config file.
 */
function expiryText(
  { session_ends_at_ms: sessionEndsMs, expires_at_ms: tokenEndsMs, is_program: isProgram }: Login,
  nowMs: number,
): string {
  if (isProgram) return 'the token is valid until an admin removes the service account'
  if (sessionEndsMs === undefined) return `the token expires ${relativeTime(tokenEndsMs, nowMs)}`
  return `the session expires ${relativeTime(sessionEndsMs, nowMs)} and the curl token ${relativeTime(tokenEndsMs, nowMs)} (any p2p command renews the token)`
}

/** Quotes a path or an address for a shell, if it needs quotes. */
function quote(text: string): string {
  return /^[\w./~:\\-]+$/.test(text) ? text : `"${text}"`
}
